//! Tests that the settings in a store file's text end up in the node specs.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use keyquake_cluster::{NetworkKind, NodeSpec};
use keyquake_operator::KekFile;

use super::store::Store;
use crate::{Programs, System, SystemName, SystemOptions, system, system_of};

const STORE: &str = r#"
format = 1
name = "example"
ports = ["client"]
start = { program = "example", command = ["{binary}", "--sync={sync}"] }
clients = { speaks = "redis" }
values = { sync = "always" }

[promises]
changes = "at-leader"
may-not-survive.clock = "it uses leases"

[variants.fast]
args = ["--cache={data}"]
values = { sync = "never" }
promises.reads = "latest-at-leader"
promises.may-not-survive.disk = "it does not sync"
"#;

fn parse(text: &str) -> Result<SystemName, String> {
    Store::parse(text, None).map(SystemName::Described)
}

/// Returns a system, and the specs of the two nodes that it has prepared.
fn prepared(name: SystemName) -> (Arc<dyn System>, Vec<NodeSpec>) {
    let binaries = Programs {
        images: true,
        ..Programs::NONE
    };
    let (network, options) = (NetworkKind::Namespace, SystemOptions::default());
    let store = system_of(name, binaries);
    let nodes = store.prepare(2, Path::new("/run"), &network, &options);
    (store, nodes.unwrap())
}

fn specs(name: SystemName) -> Vec<NodeSpec> {
    prepared(name).1
}

#[test]
fn variant_changes_command_and_promises() {
    let name = parse(STORE).unwrap();
    let fast = name.with_variant("fast").unwrap();
    assert_eq!(specs(name)[0].launch.args, ["--sync=always"]);
    assert_eq!(
        specs(fast)[1].launch.args,
        ["--sync=never", "--cache=/run/nodes/n2"]
    );
    assert!(!system(name).facts().reads_late_at_followers);
    assert!(
        system(fast).facts().reads_late_at_followers && system(fast).facts().changes_at_leader_only
    );
    assert_eq!(system(name).facts().variants, ["fast"]);
    assert_eq!(name.with_variant("slow"), None);
}

#[test]
fn variant_adds_unpromised_faults() {
    let store = parse(STORE).unwrap();
    let faults = |name| Vec::from_iter(crate::facts(name).unpromised_faults.into_keys());
    assert_eq!(faults(store), ["clock"]);
    assert_eq!(
        faults(store.with_variant("fast").unwrap()),
        ["clock", "disk"]
    );
}

#[test]
fn nats_syncs_every_write_except_with_default_durability() {
    let syncs = |name| {
        let nodes = specs(name);
        let mut files = nodes[0].launch.files.iter();
        files.any(|file| file.text.contains("sync_interval: always"))
    };
    let nats: SystemName = "nats".parse().unwrap();
    assert!(syncs(nats) && !syncs(nats.with_variant("default-durability").unwrap()));
}

#[test]
fn writes_node_number_to_data_directory() {
    let text = format!("{STORE}[files.myid]\ntext = \"{{number}}\"\nin-data = true\n");
    let nodes = specs(parse(&text).unwrap());
    let file = &nodes[1].launch.files[0];
    assert_eq!(file.path, Path::new("/run/nodes/n2/myid"));
    assert_eq!((file.text.as_str(), file.once), ("2", true));
}

#[tokio::test]
async fn finds_a_slow_leader_only_with_a_longer_timeout() {
    let query = r#"
[leader]
ask = { command = ["sh", "-c", "sleep 2; echo 2"] }
names = { "/0" = "{number}" }
"#;
    let name = parse(&format!("{STORE}{query}")).unwrap();
    let (store, nodes) = prepared(name);
    assert_eq!(store.leader(&nodes).await, None);
    let timeout = Duration::from_secs(30);
    assert_eq!(store.leader_within(&nodes, timeout).await, Some(1));
}

#[test]
fn validates_query_commands() {
    let with_query = |query: &str| {
        parse(&format!(
            "{STORE}[leader]\nask = {{ {query} }}\nnames = {{ \"/0\" = \"{{number}}\" }}\n"
        ))
    };
    let valid = with_query(r#"command = ["leader", "{ip}"]"#).unwrap();
    assert!(valid.has_query_commands());
    for (query, expected) in [
        ("command = []", "empty command"),
        (r#"command = ["{pi}"]"#, "unknown placeholder {pi}"),
        (
            r#"command = ["leader"], redis = ["ROLE"]"#,
            "exactly one of",
        ),
    ] {
        let error = with_query(query).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn rejects_invalid_settings() {
    for (right, wrong, expected) in [
        (
            "{data}",
            "{dta}",
            "[variants.fast]: line 14: unknown placeholder {dta}",
        ),
        ("sync = \"never\"", "snc = \"\"", "`snc` has no default"),
        (
            "sync = \"always\"",
            "client = \"\"",
            "already a placeholder",
        ),
        ("variants.fast", "variants.Fast", "lowercase"),
        ("survive.clock", "survive.clok", "unknown fault `clok`"),
        ("survive.disk", "survive.dsk", "unknown fault `dsk`"),
        ("it uses leases", "", "needs a reason for `clock`"),
    ] {
        let error = parse(&STORE.replace(right, wrong)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn variants_survive_embedding_in_a_plan() {
    let name = parse(STORE).unwrap();
    let text = toml::to_string(&name).unwrap();
    assert_eq!(toml::from_str::<SystemName>(&text).unwrap(), name);
}

const VAULT: &str = include_str!("vault.toml");

#[test]
fn hooks_and_encryption_survive_embedding_in_a_plan() {
    let name = parse(&VAULT.replace("name = \"vault\"", "name = \"mine\"")).unwrap();
    let text = toml::to_string(&name).unwrap();
    assert_eq!(toml::from_str::<SystemName>(&text).unwrap(), name);
    assert!(system(name).facts().always_encrypts);
    assert!(!system("nats".parse().unwrap()).facts().always_encrypts);
}

#[test]
fn rejects_invalid_hooks_and_encryption() {
    for (right, wrong, expected) in [
        ("{copy}", "{cpy}", "unknown placeholder {cpy}"),
        ("{token}", "{tokn}", "unknown placeholder {tokn}"),
        ("\"server\"", "\"{token}\"", "unknown placeholder {token}"),
        ("sys/init", "{token}", "unknown placeholder {token}"),
        ("\"/term\"", "\"term\"", "must be a JSON pointer"),
        ("active-key =", "# ", "needs `active-key`"),
        ("[\"unseal-key\"]", "[\"kek\"]", "the secret `kek`"),
        ("token =", "data =", "`data` in [[init]] is already"),
        ("X-Vault-Token", "\"X Vault\"", "not a valid HTTP header"),
        ("timeout = \"60s\"", "timeout = \"0s\"", "from 1s to 1h"),
    ] {
        let error = parse(&VAULT.replace(right, wrong)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn rejects_a_raft_log_pattern_that_matches_everything() {
    let error = parse(&VAULT.replace("Installed remote snapshot", "*")).unwrap_err();
    assert!(error.contains("[raft-log] has a pattern"), "{error}");
}

#[test]
fn own_values_take_precedence_over_the_shared_directory() {
    let argument = |text: String| specs(parse(&text).unwrap())[1].launch.args[0].clone();
    assert_eq!(
        argument(STORE.replace("{sync}", "{shared}")),
        "--sync=/run/files/shared"
    );
    assert_eq!(argument(STORE.replace("sync", "shared")), "--shared=always");
}

#[test]
fn snapshot_interval_applies_to_initial_and_joining_nodes() {
    let etcd: SystemName = "etcd".parse().unwrap();
    let store = system_of(
        etcd,
        Programs {
            images: true,
            ..Programs::NONE
        },
    );
    let options = SystemOptions {
        snapshot_every: Some(40),
        ..SystemOptions::default()
    };
    let nodes = store
        .prepare(2, Path::new("/run"), &NetworkKind::Namespace, &options)
        .unwrap();
    let maintenance = store.maintenance(&nodes).unwrap();
    let joining = maintenance
        .membership()
        .unwrap()
        .joining(&nodes[1], &[0, 1])
        .unwrap();
    for (node, is_set) in [
        (&nodes[0], true),
        (&joining, true),
        (&specs(etcd)[0], false),
    ] {
        assert_eq!(
            node.launch.args.join(" ").contains("--snapshot-count 40"),
            is_set
        );
        assert_eq!(
            node.launch.env.iter().any(|(_, value)| value == "40"),
            is_set
        );
    }
}

#[test]
fn rejects_invalid_transfers_and_snapshot_settings() {
    for (section, expected) in [
        ("[transfer]\ncommand = ['move']", "needs [leader]"),
        ("[snapshot-every]\nargs = ['9']", "add {entries}"),
        ("[snapshot-every]\nvalues.n = '{entries}'", "no default"),
        (
            "[snapshot-every]\nenv.N = '{entries}{x}'",
            "placeholder {x}",
        ),
    ] {
        let error = parse(&format!("{STORE}{section}")).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_script_has_unix_line_ends_and_a_program_is_optional() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store.toml");
    let text =
        STORE.replace("program = \"example\", ", "") + "[files.run]\ntext = \"\"\"\na\nb\n\"\"\"\n";
    std::fs::write(&path, text.replace('\n', "\r\n")).unwrap();
    let store = Store::read(&path).unwrap();
    assert_eq!(store.file().files["run"].text, "a\nb\n");
    assert!(
        store
            .on_path()
            .unwrap_err()
            .to_string()
            .contains("pass --binary")
    );
}

#[test]
fn a_key_in_the_environment_rotates_and_a_wrong_one_keeps_its_number() {
    let text = STORE.replace(
        "start = { ",
        "start = { env = { KEYS = \"{encryption}\" }, ",
    ) + "[encryption]\ntext = \"{key-number} {key} {previous-key}\"";
    let system = system_of(
        parse(&text).unwrap(),
        Programs {
            other: std::env::current_exe().ok(),
            ..Programs::NONE
        },
    );
    let options = SystemOptions {
        encryption: true,
        ..SystemOptions::default()
    };
    let specs = system
        .prepare(1, Path::new("/run"), &NetworkKind::Namespace, &options)
        .unwrap();
    let store = system.maintenance(&specs).unwrap();
    let words = |spec: &NodeSpec| {
        Vec::from_iter(spec.launch.env[0].1.split_whitespace().map(str::to_owned))
    };
    let rotated = store.with_next_key(&specs[0]).unwrap();
    let (first, second) = (words(&specs[0]), words(&rotated));
    assert_eq!((&*second[0], &second[2]), ("2", &first[1]));
    let with = |key| words(&store.keys().unwrap().with_key(&rotated, key).unwrap());
    assert_eq!(with(KekFile::Own), second[..2]);
    let wrong = with(KekFile::Foreign);
    assert!(wrong[0] == "2" && wrong[1] != second[1] && with(KekFile::Absent).is_empty());
}
