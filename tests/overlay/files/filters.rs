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
