//! What the commands of a store file inherit and can access, and when keyquake prints them.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use keyquake_test_support::{CommandOutput, Scene};

/// A store whose node logs the test's variables and exits, if its binary is a shell.
const STORE: &str = r#"
format = 1
name = "custom"
ports = ["client"]
clients.speaks = "etcd"
[start]
program = "etcd"
command = ["{binary}", "-c", "env | grep -e =inherited -e =from-file # \u001b[2J"]
env = { ETCD_NAME = "from-file" }
"#;

fn run_store(scene: &Scene, variables: &[&str]) -> CommandOutput {
    let store = scene.file("store.toml", STORE);
    let mut command = scene.keyquake(&["run", "--system", &store]);
    command.args("--binary /bin/sh --nodes 1 --faults none".split(' '));
    command.envs(variables.iter().map(|name| (name, "inherited")));
    CommandOutput::capture(command)
}

#[test]
fn nodes_inherit_neither_settings_nor_credentials() {
    let scene = Scene::new();
    let kept = ["GODEBUG", "ETCD_UNSUPPORTED_ARCH", "VAULT_NAMESPACE"];
    let removed = ["ETCD_WAL_DIR", "ETCD_NAME", "AWS_SECRET_ACCESS_KEY"];
    let variables = [kept, removed].concat();
    let output = run_store(&scene, &variables);
    let warning = output
        .stderr
        .lines()
        .find(|line| line.contains("do not inherit"));
    assert!(
        warning.is_some_and(|line| line.contains("ETCD_WAL_DIR")),
        "{}",
        output.stderr
    );
    let log = fs::read_to_string(scene.run_dir().join("logs/n1.log")).unwrap();
    for name in variables {
        assert_eq!(
            log.contains(&format!("{name}=inherited")),
            kept.contains(&name),
            "{name}"
        );
    }
    assert!(log.contains("ETCD_NAME=from-file"));
}

#[test]
fn embedded_commands_run_only_once_trusted() {
    let (author, reader) = (Scene::new(), Scene::new());
    let line = r#"  start.command = ["{binary}","-c","env | grep -e =inherited -e =from-file # \u001b[2J"]"#;
    assert!(!run_store(&author, &[]).stderr.contains(line));
    let plan = fs::read_to_string(author.run_dir().join("plan.toml")).unwrap();
    let plan = author.file("plan.toml", plan + "\n[must]\nshow = \"F-9vvt\"\n");
    let run = |scene: &Scene, command: &[&str]| {
        scene.run(&[command, &[&plan, "--binary", "/bin/sh"]].concat())
    };
    let mut digest = String::new();
    for command in [&["run", "--plan"][..], &["replay"], &["shrink"]] {
        let refused = run(&reader, command);
        assert_eq!((refused.code, refused.stderr.matches(line).count()), (2, 1));
        let (_, rest) = refused.stderr.split_once("`keyquake store trust ").unwrap();
        digest = rest[..64].to_owned();
    }
    assert_eq!(
        reader.run(&["list", "--json"]).json(),
        serde_json::json!([])
    );
    assert_eq!(reader.run(&["store", "trust", "../x"]).code, 2);
    assert_eq!(reader.run(&["store", "trust", &digest]).code, 0);
    for scene in [&reader, &author] {
        assert!(
            run(scene, &["run", "--plan"])
                .stderr
                .contains("during startup")
        );
    }
}

#[test]
fn store_check_uses_a_private_directory() {
    let (scene, temporary) = (Scene::new(), tempfile::tempdir().unwrap());
    let store = scene.file("store.toml", STORE);
    let mut command = scene.keyquake(&["store", "check", &store, "--binary", "/bin/sh"]);
    command.env("TMPDIR", temporary.path());
    CommandOutput::capture(command);
    let kept = fs::read_dir(temporary.path())
        .unwrap()
        .next()
        .unwrap()
        .unwrap();
    assert!(kept.path().join("logs/n1.log").exists());
    assert_eq!(kept.metadata().unwrap().permissions().mode() & 0o777, 0o700);
}
