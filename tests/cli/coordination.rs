//! Tests `keyquake check` with the models of owned locks and semaphores.

use keyquake_test_support::Scene;

const RELEASED_BY_ANOTHER: &str = "
{:process 0, :type :invoke, :f :acquire, :value nil}
{:process 0, :type :ok, :f :acquire, :value nil}
{:process 1, :type :invoke, :f :release, :value nil}
{:process 1, :type :ok, :f :release, :value nil}
";

#[test]
fn release_by_another_client_is_a_certified_violation() {
    let scene = Scene::new();
    let file = scene.file("lock.edn", RELEASED_BY_ANOTHER);
    let check = |words: &[&str]| scene.say(&[&["check", &file, "--model"], words].concat());
    assert_eq!(check(&["mutex"]).code, 0);
    let certificate = format!("{file}.json");
    let picture = format!("{file}.svg");
    let said = check(&[
        "owner-mutex",
        "--certificate",
        &certificate,
        "--diagram",
        &picture,
    ]);
    assert_eq!(said.code, 1, "{}{}", said.stdout, said.stderr);
    assert!(
        said.stdout.contains("process 0 held the lock"),
        "{}",
        said.stdout
    );
    let drawn = std::fs::read_to_string(&picture).unwrap();
    assert!(
        drawn.starts_with("<svg") && drawn.contains("release"),
        "{drawn}"
    );
    let said = scene.say(&["verify", &certificate, &file]);
    assert_eq!(said.code, 0, "{}{}", said.stdout, said.stderr);
    let said = check(&["semaphore"]);
    assert!(
        said.code == 2 && said.stderr.contains("--permits"),
        "{}",
        said.stderr
    );
    assert_eq!(check(&["semaphore", "--permits", "1"]).code, 1);
}
