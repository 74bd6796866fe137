//! Gates images of the reference store as if they were builds of elastickv.

use std::process::Command;

use keyquake_test_support::Scene;
use serde_json::Value;

/// An image that runs the reference store. Dropping it removes the image.
struct StoreImage(String);

fn docker(args: &[&str]) -> String {
    let output = Command::new("docker").args(args).output().expect("docker");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

impl StoreImage {
    /// Returns the name of keyquake's own image.
    fn base() -> String {
        let scene = Scene::new();
        scene.run(&Vec::from_iter(
            "run --runtime docker --nodes 1 --faults none --time 1s".split(' '),
        ));
        let info = std::fs::read(scene.run_dir().join("run.json")).expect("run.json");
        let info: Value = serde_json::from_slice(&info).expect("JSON");
        info["images"][0]["name"]
            .as_str()
            .expect("a name")
            .to_owned()
    }

    fn new(base: &str, name: &str, args: &[&str]) -> StoreImage {
        let tag = format!("keyquake-test-{}:{name}", std::process::id());
        let entrypoint = Value::from([&["keyquake", "node"], args].concat());
        let scene = Scene::new();
        scene.file(
            "Dockerfile",
            format!("FROM {base}\nENTRYPOINT {entrypoint}\nLABEL name={name}\n"),
        );
        docker(&[
            "build",
            "--quiet",
            "--tag",
            &tag,
            &scene.dir.path().to_string_lossy(),
        ]);
        StoreImage(tag)
    }
}

impl Drop for StoreImage {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["rmi", &self.0]).output();
    }
}

#[test]
fn a_missing_sync_in_an_image_is_a_regression() {
    let (scene, base) = (Scene::new(), StoreImage::base());
    let old = StoreImage::new(&base, "old", &[]);
    let new = StoreImage::new(&base, "new", &["--bug", "log-dir-not-synced"]);
    let images = ["--image", &new.0, "--previous-image", &old.0, "--json"];

    // The suite includes the plans that need disks, and those for the KMS support in the image's binary.
    let dry_run =
        scene.run(&[&["gate", "--system", "elastickv", "--dry-run"], &images[..]].concat());
    assert_eq!(dry_run.code, 0);
    let listing = dry_run.json();
    let plans = listing["trials"].as_array().expect("a list");
    for name in ["power-loss", "torn-write"] {
        assert!(plans.iter().any(|plan| plan["name"] == name), "{name}");
    }
    assert!(listing["inapplicable"]["kms-outage"].is_null());

    let file = "format = 1\nsystem = 'elastickv'\n[gate]\nsuite = ['power-loss']\nlimit = '15m'\n";
    let gate = scene.run(&[&["gate", &scene.file("gate.toml", file)], &images[..]].concat());
    assert_eq!(gate.code, 1);
    let report = gate.json();
    let mut compared = report["compared"].as_array().expect("a list").iter();
    assert!(compared.any(|finding| finding["result"] == "regression"));
}

#[test]
fn images_that_differ_only_in_a_label_are_one_build() {
    let (scene, base) = (Scene::new(), StoreImage::base());
    let [one, other] = ["one", "other"].map(|name| StoreImage::new(&base, name, &[]));
    scene.file("plan.toml", "format = 1\nseed = 1\ntime = '2s'\ncluster = { system = 'elastickv', nodes = 1 }\nworkloads = [{ name = 'register' }]");
    scene.file(
        "gate.toml",
        "format = 1\nsystem = 'elastickv'\nplan = [{ file = 'plan.toml' }]\n",
    );
    let args = [
        "gate",
        "gate.toml",
        "--runtime",
        "docker",
        "--json",
        "--image",
        &one.0,
        "--previous-image",
        &other.0,
    ];
    assert_eq!(scene.run(&args).json()["tested"]["are_identical"], true);
}
