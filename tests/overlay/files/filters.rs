//! `--exclude`, and the names and patterns that select files.

use super::repeated_puts::{shell, write};
use chinwag_harness::TestEnv;
use chinwag_harness::settings::has_programs;
use chinwag_harness::transcript::assert_transcript;

fn write_project(env: &TestEnv) {
    write(env, "project/src/main.c", "int main() {}");
    write(env, "project/.env", "PASSWORD=only-for-ada");
}

/// Runs a command that asks a question and exits with `code`. Returns the text on its terminal.
async fn answer_on_terminal(env: &TestEnv, line: &str, answer: &str, code: i32) -> String {
    shell(env, &format!("echo {answer} | script -qec 'chinwag {line}' /dev/null >screen")).await.exits(code);
    std::fs::read_to_string(env.path().join("screen")).unwrap()
}

async fn names(env: &TestEnv) -> Vec<String> {
    let listed = env.run("file ls --json").await.exits(0).json();
    listed["files"].as_array().unwrap().iter().map(|file| file["name"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn each_form_of_a_path_keeps_a_secret_out_of_a_put_and_a_get() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write_project(&env);
    env.run("file put project --as whole").await.exits(0);
    for put in [
        "chinwag file put project --exclude project/.env",
        "chinwag file put project/ --exclude ./.env",
        "chinwag file put project --exclude ./project/.env",
        "chinwag file put project --exclude '**/.env'",
        "chinwag file put project --exclude $PWD/project/.env",
        "chinwag file put $PWD/project --exclude project/.env",
        "cd project; chinwag file put . --exclude ../project/.env",
    ] {
        let output =
            shell(&env, &format!("{put} >/dev/null; chinwag file get project -o - | tar -t | xargs"))
                .await
                .exits(0);
        assert_eq!(output.out, "project/ project/src project/src/main.c\n", "{put}");
        assert_eq!(output.err, "", "{put}");
    }
    for pattern in ["whole/.env", "./.env", "'**/.env'", "copy/.env", "$PWD/copy/.env"] {
        let get =
            format!("chinwag file get whole -o copy --exclude {pattern}; find copy -type f; rm -r copy");
        let output = shell(&env, &get).await.exits(0);
        assert!(output.out == "copy/src/main.c\n" && !output.err.contains("matched nothing"), "{output:?}");
    }
}

#[tokio::test]
async fn arguments_are_filtered_and_a_pattern_without_a_match_is_named() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write_project(&env);
    write(&env, "notes", "milk");
    let session = "
        $ chinwag file put project/.env notes project/src --exclude .env --exclude *.tmp --exclude *.c
        notes 4 B · on 1 of 1 member after [..]
        src [..]
        ! left out project/.env: it matches --exclude
        ! ! --exclude '*.tmp' has matched nothing
        $ chinwag file put project/.env --as secret --exclude ./project/.env
        ! left out project/.env: it matches --exclude
        ! error: --exclude leaves out every argument
        ! try: [..]
        ? 2
        $ chinwag file put - --as archive --exclude .env
        ! error: --exclude cannot filter standard input
        ! try: [..]
        ? 2
        $ chinwag file get * -o copy --exclude src/ --exclude .evn
        ! left out src: it matches --exclude
        ! copy 4 B after [..]
        ! ! --exclude .evn has matched nothing";
    assert_transcript(&env, session).await;
    assert_eq!(names(&env).await, ["notes", "src"]);
}

#[tokio::test]
async fn on_a_terminal_a_put_asks_before_a_mistyped_pattern_shares_a_secret() {
    if !has_programs(&["script"]) {
        return;
    }
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write_project(&env);
    let put = "file put project --exclude .evn";
    let screen = answer_on_terminal(&env, put, "n", 1).await;
    assert!(screen.contains(".evn has matched nothing"), "{screen}");
    assert!(names(&env).await.is_empty());
    answer_on_terminal(&env, put, "y", 0).await;
    assert_eq!(names(&env).await, ["project"]);
}

#[tokio::test]
async fn a_name_with_a_wildcard_means_only_its_file_and_a_purge_by_pattern_needs_consent() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    for name in ["why?", "whys", "whyt"] {
        write(&env, name, name);
        env.run(&format!("file put {name}")).await.exits(0);
    }
    assert_eq!(env.run("file get why? -o -").await.exits(0).out, "why?");
    env.run("file rm why?").await.exits(0);
    env.run("file rm why?").await.exits(1).assert_stderr("it was removed");
    env.run("file rm why? --purge").await.exits(0);
    env.run("file rm why? --purge").await.exits(4).assert_stderr("whys and whyt").assert_stderr("--yes");
    assert_eq!(names(&env).await, ["whys", "whyt"]);

    if has_programs(&["script"]) {
        let purge = r#"file rm "*t" --purge"#;
        assert!(answer_on_terminal(&env, purge, "n", 1).await.contains("whyt"));
        assert_eq!(names(&env).await, ["whys", "whyt"]);
        answer_on_terminal(&env, purge, "y", 0).await;
        assert_eq!(names(&env).await, ["whys"]);
    }
    env.run("file rm why* --purge --yes").await.exits(0);
    assert!(names(&env).await.is_empty());
}

#[tokio::test]
async fn a_star_after_a_leading_slash_stays_at_the_top_of_the_folder() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write_project(&env);
    write(&env, "project/generated.c", "int table[1];");
    let script = "chinwag file put project --exclude '/*.c' --exclude .env >/dev/null
        chinwag file get project -o - | tar -t | xargs";
    assert_eq!(shell(&env, script).await.exits(0).out, "project/ project/src project/src/main.c\n");
}

#[tokio::test]
async fn a_pattern_that_the_shell_has_expanded_shares_no_secret() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write_project(&env);
    for name in [".env.production", "ada.key", "bob.key"] {
        write(&env, &format!("project/{name}"), "only-for-ada");
    }
    for (put, quoted) in [
        ("cd project; chinwag file put . --exclude .env*", "'.env*'"),
        ("cd project; chinwag file put --exclude .env* --exclude *.key .", "'.env*'"),
        ("cd project; chinwag file put * --exclude *.key", "'*.key'"),
        ("cd project; chinwag file put * --exclude .env*", "'.env*'"),
        ("cd project; chinwag file put src --exclude *.key", "'*.key'"),
        ("chinwag file put $PWD/project/ --exclude project/*.key", "'project/*.key'"),
    ] {
        shell(&env, put).await.exits(2).assert_stderr(&format!("try: --exclude {quoted}"));
        assert!(names(&env).await.is_empty(), "{put}");
    }

    // Neither a name with the same beginning, nor a path that leads out again, lies inside the folder.
    write(&env, "project-notes", "milk");
    shell(&env, "chinwag file put project project/../project-notes --exclude '.env*'").await.exits(0);
    shell(&env, "chinwag file put project project/src").await.exits(0);
    assert_eq!(names(&env).await, ["project", "project-notes", "src"]);
}

#[tokio::test]
async fn a_backup_and_its_restore_have_the_names_that_begin_with_a_dot() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    for name in [".env", ".ssh/config", "thesis"] {
        write(&env, &format!("mine/{name}"), name);
    }
    let backup = "cd mine; chinwag file put .env .ssh thesis; cd ..
        mkdir empty; chinwag file get '*' -o empty; diff -r mine empty
        mkdir here; (cd here; chinwag file get '*'); diff -r mine here
        chinwag file rm '*' --purge --yes";
    shell(&env, backup).await.exits(0);
    assert!(names(&env).await.is_empty());

    let restore = "find empty -mindepth 1 -maxdepth 1 -exec chinwag file put {} +
        chinwag file get '*' -o new/; diff -r mine new
        chinwag file get '*sh' -o one/; diff -r mine/.ssh one/.ssh";
    shell(&env, restore).await.exits(0);
}

#[tokio::test]
async fn a_wildcard_puts_no_hidden_file_beside_other_files_and_says_so() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    for name in [".bashrc", ".profile", "notes", "one/own", "two/own", "three/own"] {
        write(&env, name, "text");
    }
    env.run("file put .bashrc .profile notes").await.exits(0);

    env.run("file get * -o one").await.exits(1).assert_stderr("skipped .bashrc and .profile");
    env.run("file get * .profile -o two --json").await.exits(1).assert_stderr("\"skipped .bashrc\"");
    env.run("file get * -o three --exclude .*").await.exits(0);
    assert_eq!(env.run("file get * -o -").await.exits(1).out, "text");
    let fetched =
        shell(&env, "find one two three -type f ! -name own | LC_ALL=C sort | xargs").await.exits(0);
    assert_eq!(fetched.out, "one/notes three/notes two/.profile two/notes\n");
}
