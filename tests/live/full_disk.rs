//! A campaign whose results are on a full disk.

mod as_root {
    use std::process::Command;

    use keyquake_test_support::{CommandOutput, Scene, binary};

    /// Frees the disk once the campaign waits, and stops the campaign after its first trial.
    const SCRIPT: &str = r#"
mkdir runs && mount -t tmpfs -o size=512m tmpfs runs && fallocate --length 470M runs/other || exit
"$0" campaign campaign.toml --results runs --time 5m --parallel 1 --json 2>log &
await() { while kill -0 $! && ! eval "$1"; do sleep 0.1; done; }
await 'grep -q waiting log'
rm runs/other
await 'ls runs/2*/trial.json >/dev/null 2>&1'
kill $!
wait
cat log >&2
"#;

    #[test]
    fn a_campaign_waits_for_space() {
        let scene = Scene::new();
        scene.file(
            "campaign.toml",
            "format = 1\ntime = '5s'\n[combine]\nnodes = [1]\nfaults = ['none']\nencryption = ['off']",
        );
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", SCRIPT]).arg(binary());
        command.current_dir(scene.dir.path());
        let output = CommandOutput::capture(command);
        assert!(output.stderr.contains("waiting, because the disk"));
        let summary = output.json();
        assert!(summary["trials"]["all"].as_u64() >= Some(1));
        assert_eq!(summary["failures"], serde_json::json!([]));
        assert_eq!(summary["open"], serde_json::json!([]));
    }
}
