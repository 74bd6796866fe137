//! Checks that the checked-in protobuf code matches the `.proto` files. The code is checked in so that builds do not
//! need the generator. After changing a `.proto` file, run
//! `KEYQUAKE_WRITE_CODE=1 cargo test -p keyquake-protobuf --features generator`.

use std::fs;
use std::path::Path;

#[test]
fn generated_code_is_up_to_date() {
    for (dir, protocols, package) in [
        ("node/proto", &["node.proto"][..], "keyquake.node"),
        ("systems/wire/proto", &["kv.proto", "encryption.proto"], "_"),
        ("systems/etcd-wire/proto", &["etcd.proto"], "etcdserverpb"),
    ] {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../..")
            .join(dir);
        let files = protox::compile(protocols, [&dir]).expect("the protocol files are valid");
        let out_dir = tempfile::tempdir().expect("a temporary directory");
        tonic_prost_build::configure()
            .bytes(".")
            .out_dir(out_dir.path())
            .compile_fds(files)
            .expect("code is generated");
        let code =
            fs::read_to_string(out_dir.path().join(format!("{package}.rs"))).expect("the code");
        let stored = dir.join("generated.rs");
        if std::env::var_os("KEYQUAKE_WRITE_CODE").is_some() {
            fs::write(&stored, &code).expect("the code is stored");
        }
        let stored_code = fs::read_to_string(&stored).unwrap_or_default();
        assert!(
            stored_code == code,
            "{} does not match its .proto files; see the top of {} for how to regenerate it",
            stored.display(),
            file!()
        );
    }
}
