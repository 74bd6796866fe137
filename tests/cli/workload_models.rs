//! Tests the models of Jepsen workloads: their verdicts, their certificates, and the input that they reject.

use keyquake_test_support::Scene;

const SET: &str = "
{:process 0, :type :invoke, :f :add, :value 1}
{:process 0, :type :ok, :f :add, :value 1}
{:process 1, :type :invoke, :f :read, :value nil}
{:process 1, :type :ok, :f :read, :value #{1}}
";

#[test]
fn verdicts_have_counts_and_certificates() {
    let scene = Scene::new();
    let lost = SET.replace("#{1}", "#{}");
    let unread = SET.replace(":ok, :f :read", ":info, :f :read");
    for (name, text, code, verdict) in [
        ("good.edn", SET, 0, "valid"),
        ("lost.edn", lost.as_str(), 1, "violated"),
        ("unread.edn", unread.as_str(), 3, "inconclusive"),
    ] {
        for model in ["set-full", "eventual-set"] {
            let file = scene.file(name, text);
            let (proof, picture) = (format!("{file}.proof"), format!("{file}.svg"));
            let outputs = ["--certificate", &proof, "--diagram", &picture];
            let check = ["check", &file, "--model", model];
            let said = scene.say(&[&check[..], &outputs, &["--json"]].concat());
            assert_eq!(said.code, code, "{}{}", said.stdout, said.stderr);
            let told = said.json();
            assert_eq!(told["verdict"], verdict);
            assert_eq!(told["invariants"][0]["id"], model);
            assert_eq!(told["counts"]["acknowledged"]["count"], 1);
            if verdict == "inconclusive" {
                assert!(told["certificate"].is_null());
                continue;
            }
            let said = scene.say(&["verify", &proof, &file]);
            assert_eq!(said.code, 0, "{}", said.stdout);
            assert!(said.stdout.contains(&format!("holds: {verdict}")));
            assert_eq!(told["picture"].is_null(), verdict == "valid");
            if verdict == "violated" {
                assert_eq!(told["invariants"][0]["findings"][0]["anomaly"], "lost");
                let other = scene.file("other.edn", SET);
                assert_eq!(scene.say(&["verify", &proof, &other]).code, 1);
                let said = scene.say(&check);
                assert!(said.stdout.contains("\nlost: 1\n"), "{}", said.stdout);
            }
        }
    }
}

#[test]
fn rejects_operations_and_options_that_a_model_does_not_support() {
    let scene = Scene::new();
    let file = scene.file("h.edn", SET);
    for (options, words) in [
        (&["--model", "total-queue"][..], "the model is total-queue"),
        (&["--model", "kafka"], "line 4"),
        (
            &["--model", "set-full", "--level", "serializable"],
            "--level",
        ),
        (&["--model", "set-full", "--initial", "4"], "--initial"),
        (
            &["--model", "unique-ids", "--total-amount", "4"],
            "--total-amount",
        ),
    ] {
        let said = scene.say(&[&["check", &file], options].concat());
        assert_eq!(said.code, 2, "{options:?}: {}", said.stdout);
        assert!(said.stderr.contains(words), "{}", said.stderr);
    }
}
