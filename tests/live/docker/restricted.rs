//! An engine that forbids `SYS_ADMIN`, as an authorization plugin or a socket proxy may.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::thread;

use keyquake_test_support::{CommandOutput, INCONCLUSIVE, Scene, run_dirs};

const DENIED: &str = "HTTP/1.1 403 Forbidden\r\nContent-Type: application/json\r\nContent-Length: 30\r\n\
    Connection: close\r\n\r\n{\"message\":\"denied by policy\"}";

/// Forwards a connection to the engine, until a request creates a container with the capability.
fn forward(mut client: &UnixStream) -> std::io::Result<()> {
    let host = std::env::var("DOCKER_HOST").unwrap_or("/var/run/docker.sock".to_owned());
    let mut engine = UnixStream::connect(host.trim_start_matches("unix://"))?;
    let (mut responses, mut back) = (engine.try_clone()?, client.try_clone()?);
    thread::spawn(move || {
        let _ = std::io::copy(&mut responses, &mut back);
        back.shutdown(Shutdown::Both)
    });
    let mut chunk = vec![0; 1 << 16];
    while let length @ 1.. = client.read(&mut chunk)? {
        if memchr::memmem::find(&chunk[..length], br#""CapAdd":["SYS_ADMIN""#).is_some() {
            client.write_all(DENIED.as_bytes())?;
            break;
        }
        engine.write_all(&chunk[..length])?;
    }
    engine.shutdown(Shutdown::Both)
}

#[test]
fn every_command_knows_before_the_first_trial() {
    let scene = Scene::new();
    let socket = scene.dir.path().join("engine.sock");
    let listener = UnixListener::bind(&socket).expect("a socket");
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || forward(&client));
        }
    });
    let run = |line: &str| {
        let mut command = scene.keyquake(&Vec::from_iter(line.split(' ')));
        command.args(["--runtime", "docker"]);
        command.env("DOCKER_HOST", format!("unix://{}", socket.display()));
        CommandOutput::capture(command)
    };
    scene.file(
        "campaign.toml",
        "format = 1\n[combine]\nfaults = ['kill', 'power-loss']\n",
    );
    for line in [
        "run --faults power-loss",
        "campaign campaign.toml",
        "campaign campaign.toml --dry-run",
        "crash-points bootstrap",
    ] {
        let refused = run(line);
        assert_eq!(refused.code, 4, "{line}");
        for expected in [
            "denied by policy",
            "allow containers with the SYS_ADMIN capability",
        ] {
            assert!(refused.stderr.contains(expected), "{line}: {expected}");
        }
    }
    assert!(run_dirs(&scene.dir.path().join("runs")).is_empty());

    // The default campaign omits those faults, and still aims its kills at rotations.
    let coverage = run("campaign --system reference --coverage --json").json();
    let is_possible = |id: &str| {
        let mut all = coverage["situations"].as_array().expect("a list").iter();
        all.find(|one| one["id"] == id).expect("a situation")["is_possible"] == true
    };
    assert!(
        is_possible("leader-kill-in-rotation") && !is_possible("leader-power-loss-in-rotation")
    );

    scene.file("gate.toml", "format = 1\n[gate]\nsuite = ['power-loss']\n");
    let gate = run("gate gate.toml");
    assert_eq!(gate.code, INCONCLUSIVE);
    assert!(gate.stdout.contains("denied by policy"));
}
