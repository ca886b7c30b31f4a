use super::*;
use clap::{Command, FromArgMatches as _};
use std::path::Path;

fn command() -> Command {
    DaemonArgs::augment_args(Command::new("daemon"))
}

fn parse_file(text: &str) -> Result<Config, String> {
    file::parse(text, Path::new("c.toml")).map_err(|e| e.to_string())
}

/// The configuration from a `config.toml` in `dir` and from flags.
fn load_in(dir: &Path, file: impl AsRef<[u8]>, flags: &str) -> Result<Config, String> {
    std::fs::write(dir.join("config.toml"), file).unwrap();
    let words = ["daemon", "--data", dir.to_str().unwrap()].into_iter().chain(flags.split_whitespace());
    // Environment variables of the test process must not affect the result.
    let matches = command().mut_args(|flag| flag.env(None)).try_get_matches_from(words);
    let args = DaemonArgs::from_arg_matches(&matches.map_err(|e| e.to_string())?).unwrap();
    Config::from_args(&args).map_err(|e| e.to_string())
}

fn load(file: impl AsRef<[u8]>, flags: &str) -> Result<Config, String> {
    load_in(tempfile::tempdir().unwrap().path(), file, flags)
}

/// The keys of `config.toml`, as serde knows them, without the former ones.
fn keys() -> Vec<String> {
    let error = toml::from_str::<Config>("zzz = 1").unwrap_err();
    let (_, keys) = error.message().split_once("expected one of ").unwrap();
    let keys = keys.trim().replace('`', "");
    keys.split(", ").filter(|key| file::setting_of(key) == *key).map(Into::into).collect()
}

#[test]
fn each_setting_has_a_key_a_flag_and_a_variable_of_the_same_name() {
    let command = command();
    command.clone().debug_assert();
    let start_options = ["data", "config", "join"];
    let flags = command.get_arguments().filter(|flag| !flag.is_hide_set());
    let flags: Vec<_> = flags.filter(|flag| !start_options.contains(&flag.get_id().as_str())).collect();
    assert_eq!(flags.len(), keys().len());
    assert_eq!(setting_names(), keys());
    for (flag, key) in flags.into_iter().zip(keys()) {
        assert_eq!(flag.get_long().unwrap(), key.replace('_', "-"));
        let variable = (key != "name").then(|| format!("CHINWAG_{}", key.to_uppercase()));
        assert_eq!(flag.get_env().and_then(|name| name.to_str()), variable.as_deref());
    }
}

#[test]
fn the_packaged_config_file_lists_each_setting() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/config.toml");
    let packaged = std::fs::read_to_string(path).unwrap();
    for key in keys() {
        assert!(packaged.contains(&format!("# {key} = ")), "{key} is not in packaging/config.toml");
    }
}

#[test]
fn default_catch_up_and_checkpoint_settings_equal_those_of_the_gossip_core() {
    let config = args::defaults();
    let gossip = chinwag_gossip::Config::default();
    assert_eq!(
        (config.catch_up_max, config.checkpoint_every.writes()),
        (gossip.log_bytes_max, gossip.checkpoint_rows)
    );
    assert_eq!(parse_file(""), Ok(config));
}

#[test]
fn a_flag_overrides_only_the_same_setting_in_the_config_file() {
    let file = "listen = ['[::1]:0', '7171']\nprofile = 'fast'\nrelay = false\ncatch_up_max = 65536";
    let config = load(file, "--snapshots off --lab").unwrap();
    assert_eq!((config.listen.len(), config.profile, config.catch_up_max), (2, ProfileName::Fast, 65_536));
    assert!(!config.relay && !config.snapshots && config.mdns && config.lab);
    let config = load(file, "--listen 1,2 --listen 3 --profile lan --catch-up-max 32MiB").unwrap();
    assert_eq!(config.listen, [1, 2, 3].map(Listen::Port));
    assert_eq!(
        (config.profile, config.catch_up_max),
        (ProfileName::Lan, 32 << 20),
        "even with the default value"
    );
}

#[test]
fn an_env_variable_overrides_the_config_file_and_a_flag_overrides_both() {
    // Setting a variable is unsafe, so the test uses a variable that cargo sets.
    let hook = |words: &[&str]| {
        let matches =
            command().mut_arg("on_member", |flag| flag.env("CARGO_PKG_NAME")).get_matches_from(words);
        let mut config = parse_file("on_member = 'file'").unwrap();
        DaemonArgs::from_arg_matches(&matches).unwrap().settings.apply(&mut config);
        config.on_member.unwrap()
    };
    assert_eq!(hook(&["daemon"]), std::env::var("CARGO_PKG_NAME").as_deref().unwrap_or("file"));
    assert_eq!(hook(&["daemon", "--on-member", "flag"]), "flag");
}

#[test]
fn a_boolean_flag_takes_on_or_off_and_is_on_without_a_value() {
    let mdns = |file, flags| load(file, flags).unwrap().mdns;
    assert!(mdns("", "") && !mdns("mdns = false", ""));
    assert!(mdns("mdns = false", "--mdns on") && mdns("mdns = false", "--mdns --relay off"));
    assert!(!mdns("mdns = true", "--mdns off") && !mdns("", "--mdns=false"));
    assert!(load("", "--mdns maybe").is_err());
}

#[test]
fn the_name_precedence_is_flag_then_config_file_then_host_name() {
    let dir = tempfile::tempdir().unwrap();
    let name = |file, flags| load_in(dir.path(), file, flags).unwrap().name;
    assert_eq!(name("", ""), data_dir::default_name(dir.path()));
    assert_eq!(name("name = 'ada'", "").as_str(), "ada");
    assert_eq!(name("name = 'ada'", "--name bob").as_str(), "bob");
}

#[test]
fn command_line_tags_are_merged_into_the_config_file_tags() {
    let tags = |file, flags| load(file, flags).map(|config| config.tags);
    assert_eq!(tags("", ""), Ok(Tags::new()));
    let merged = tags("[tags]\nrole = 'db'\nrack = '2'", "--tags role=web,zone=a");
    assert_eq!(merged, Ok(parse_tags("rack=2,role=web,zone=a").unwrap()));
    assert!(tags("[tags]\n'a b' = 'c'", "").unwrap_err().contains("a tag's name has"));
    assert!(tags("[tags]\nrole = 3", "").unwrap_err().contains("expected a string"));
}

#[test]
fn the_join_flag_conflicts_with_the_init_setting_wherever_init_is_set() {
    assert!(load("", "--init home --join @invite").unwrap_err().contains("cannot be used with"));
    assert!(load("init = 'home'", "--join @invite").unwrap_err().contains("cannot be used with"));
}

#[test]
fn a_relative_path_in_the_config_file_is_relative_to_that_file() {
    let config = load("invite_to = 'invite'", "").unwrap();
    assert_eq!(config.invite_to, Some(config.data.join("invite")));
    let absolute = if cfg!(windows) { "D:/a/b" } else { "/a/b" };
    assert_eq!(load(format!("invite_to = '{absolute}'"), "").unwrap().invite_to, Some(absolute.into()));
}

#[test]
fn an_unknown_config_key_is_reported_with_its_line_and_the_most_similar_key() {
    let error = parse_file("name = 'ada'\n  lisen = ['127.0.0.1:0']\n").unwrap_err();
    assert!(error.starts_with("c.toml:2:3: there is no setting `lisen`"), "{error}");
    assert!(error.contains("try: listen"), "{error}");
    for flag_only in ["lab = true", "data = '/x'"] {
        assert!(parse_file(flag_only).unwrap_err().contains("there is no setting"));
    }
}

#[test]
fn an_invalid_config_value_is_reported_with_its_line_and_column() {
    for (text, expected) in [
        ("profile = 'quick'", "c.toml:1:11: invalid value for `profile`: expected one of fast, lan, wan"),
        ("name = 'a b'", "c.toml:1:8: invalid value for `name`: a name has"),
        ("name = ", "c.toml:1:8: "),
        ("listen = ['nowhere']", "c.toml:1:10: invalid value for `listen`: expected PORT, IP"),
        ("open = ['7172']", "c.toml:1:8: invalid value for `open`: expected IP, IP:PORT"),
        ("dns = '0.0.0.0:53'", "c.toml:1:7: invalid value for `dns`: expected PORT, or IP:PORT with one"),
        ("catch_up_max = true", "c.toml:1:16: invalid value for `catch_up_max`: expected a number of bytes"),
        ("announce = ['a', 'b']", "c.toml:1:12: invalid value for `announce`: expected at most one"),
        ("mdns = true\nlog = 'loud'", "c.toml:2:7: invalid value for `log`: not a log filter"),
        ("mdns = true\n[tags]\n'a b' = 'c'", "c.toml:2:1: invalid value for `tags`: a tag's name"),
    ] {
        let error = parse_file(text).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
    assert_eq!(parse_file("open = ['127.0.0.1']").unwrap().open, ["127.0.0.1:7172".parse().unwrap()]);
    assert_eq!(parse_file("http = 8500").unwrap().http, "127.0.0.1:8500".parse().ok());
    assert_eq!(parse_file("catch_up_max = '1 MiB'").unwrap().catch_up_max, 1 << 20);
}

#[test]
fn the_config_file_may_have_a_byte_order_mark_and_crlf_but_not_utf16() {
    let name = |bytes: &[u8]| load(bytes, "").map(|config| config.name.to_string());
    assert_eq!(name(b"\xef\xbb\xbfname = 'ada'\r\nmdns = false\r\n").as_deref(), Ok("ada"));
    assert!(name(b"\xff\xfen\0").unwrap_err().contains("the file is UTF-16 text"));
}

#[test]
fn each_listed_value_has_its_source_and_is_valid_for_config_set() {
    let file = "listen = ['/ip4/127.0.0.1/tcp/1', '2']\nmdns = false\nstorage_max = '20GiB'\ntags.a = 'b'";
    let settings = load(file, "--mdns on --catch-up-max 1M").unwrap().settings().settings;
    let listed = |name: &str| {
        let setting = settings.iter().find(|setting| setting.name == name).unwrap();
        (setting.value.as_str(), setting.source)
    };
    assert_eq!(listed("listen"), ("/ip4/127.0.0.1/tcp/1,2", SettingSource::File));
    assert_eq!(listed("tags"), ("a=b", SettingSource::File));
    assert_eq!(listed("mdns"), ("on", SettingSource::Flag));
    assert_eq!(listed("catch_up_max"), ("1000000", SettingSource::Flag));
    assert_eq!(listed("on_member"), ("", SettingSource::Default));
    for setting in settings.iter().filter(|setting| !setting.value.is_empty()) {
        Change::set(&setting.name, &setting.value).unwrap();
    }
}

#[test]
fn only_typed_flags_are_saved_and_their_tags_add_to_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.toml");
    std::fs::write(&path, "[tags]\na = 'b'\n").unwrap();
    let mut command = SettingFlags::augment_args(Command::new("up"));
    let help = command.render_help().to_string();
    assert!(!help.contains("--mdns"), "{help}");
    let matches = command.get_matches_from("up --listen 1 --listen 2 --relay --tags c=d".split(' '));
    edit(&path, &SettingFlags::from_arg_matches(&matches).unwrap().changes().unwrap()).unwrap();
    let expected = "listen = [\"1\", \"2\"]\nrelay = true\n[tags]\na = 'b'\nc = \"d\"\n";
    assert_eq!(std::fs::read_to_string(&path).unwrap(), expected);
}

#[test]
fn a_file_may_have_the_former_key_of_a_setting() {
    let settings = load("history_max = '1M'", "").unwrap().settings().settings;
    let listed = settings.iter().find(|setting| setting.name == "catch_up_max").unwrap();
    assert_eq!((listed.value.as_str(), listed.source), ("1000000", SettingSource::File));

    let error = parse_file("history_max = 1").unwrap_err().to_string();
    assert!(error.contains("invalid value for `history_max`: expected 64KiB"), "{error}");
}

#[test]
fn words_ignore_case_in_the_file_and_in_flags() {
    let file = "mdns = 'Off'\nmetered = 'TRUE'\nprofile = 'WAN'\nlog_format = 'Json'\nlog = 'WARN'";
    for config in [load(file, ""), load("", "--mdns OFF --metered True --profile WAN --log-format JSON")] {
        let config = config.unwrap();
        assert!(!config.mdns && config.metered);
        assert_eq!((config.profile, config.log_format), (ProfileName::Wan, LogFormat::Json));
    }
    assert!(parse_file("mdns = 'maybe'").unwrap_err().contains("`mdns`: expected true or false"));
}

#[test]
fn a_setting_below_the_table_of_tags_is_refused() {
    for line in ["profile = 'wan'", "mdns = false", "history_max = '1M'"] {
        let error = parse_file(&format!("[tags]\nrole = 'db'\n{line}")).unwrap_err();
        assert!(error.starts_with("c.toml:3:1: the setting `") && error.contains("above [tags]"), "{error}");
    }
    for tag in ["[tags]\n\"profile\" = 'web'", "tags.profile = 'web'", "tags = { profile = 'web' }"] {
        assert_eq!(parse_file(tag).unwrap().tags["profile"], "web");
    }
}
