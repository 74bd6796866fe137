//! Compiles the launcher, which is embedded in keyquake.

use std::env;
use std::path::PathBuf;
use std::process::Command;

const SOURCE: &str = "launcher/main.rs";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    let cargo_sets = |name| variable(name).expect("cargo sets this variable");
    let binary = PathBuf::from(cargo_sets("OUT_DIR")).join("launcher");
    if !["x86_64", "aarch64"]
        .map(Into::into)
        .contains(&cargo_sets("CARGO_CFG_TARGET_ARCH"))
    {
        std::fs::write(binary, []).expect("failed to write the launcher");
        return;
    }
    // The wrapper is Clippy in CI.
    let wrapper = variable("RUSTC_WORKSPACE_WRAPPER");
    let mut programs = wrapper.iter().cloned().chain([cargo_sets("RUSTC")]);
    let mut rustc = Command::new(programs.next().unwrap_or_default());
    rustc
        .args(programs)
        .args([SOURCE, "--edition=2024", "--target"]);
    rustc.arg(cargo_sets("TARGET")).arg("-o").arg(binary);
    rustc.args(wrapper.map(|_| "-Dwarnings"));
    rustc.args(variable("RUSTC_LINKER").map(|linker| format!("-Clinker={}", linker.display())));
    rustc.args([
        "-Copt-level=s",
        "-Clto",
        "-Cpanic=abort",
        "-Cstrip=symbols",
        "-Crelocation-model=static",
        "-Clink-args=-static -nostdlib",
    ]);
    // For musl, rustc would add its own startup files.
    if cargo_sets("CARGO_CFG_TARGET_ENV") == "musl" {
        rustc.arg("-Clink-self-contained=no");
    }
    let status = rustc.status().expect("failed to start rustc");
    assert!(status.success(), "failed to compile {SOURCE}");
}
