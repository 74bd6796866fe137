//! Tests links that a packet switch impairs. The nodes are not started, because links are measured without them.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use keyquake_cluster::{NetworkKind, Wiring};
use keyquake_nemesis::{
    FaultKind, FaultStep, NETWORK_DEGRADED, NETWORK_HOLD, PlannedFault, Target,
};

use crate::actors::fault;
use crate::calls::{PORT, call, client, listen, serve};
use crate::outcomes::{LONG, holds, lost, never};
use crate::stage::{Fixture, block_on, enter_namespace, launch_shell};

/// Runs a scenario with three nodes that are connected to a switch but not started.
fn play(scene: impl AsyncFnOnce(&Fixture, &NetworkKind)) {
    play_on(Wiring::Switch, scene);
}

fn play_on(wiring: Wiring, scene: impl AsyncFnOnce(&Fixture, &NetworkKind)) {
    let kind = enter_namespace();
    block_on(async {
        let launch = launch_shell("exec sleep 1000");
        let fixture = Fixture::wired(&kind, 3, launch, wiring).await;
        scene(&fixture, &kind).await;
        fixture.end().await;
    });
}

fn planned(kind: &'static FaultKind, target: Target, hold_ms: u64, fields: &str) -> PlannedFault {
    PlannedFault {
        details: toml::from_str(fields).unwrap(),
        ..fault(kind, target, hold_ms)
    }
}

/// Runs a fault that must stay in effect, and returns the evidence of its effect and of its healing.
async fn seen(fixture: &Fixture, target: Target, fields: &str) -> [String; 2] {
    let planned = planned(&NETWORK_DEGRADED, target, 50, fields);
    let records = holds(fixture, planned, async {}).await;
    [FaultStep::Effective, FaultStep::Healed].map(|state| records.evidence(state))
}

pub fn degraded() {
    play(async |fixture, _| {
        let one_way = || Target::Cuts(vec![(0, 1)]);
        for (fields, shows) in [
            ("delay = \"40ms\"\njitter = \"10ms\"", " ms"),
            ("loss = \"20%\"", " lost"),
            ("corrupt = \"20%\"", " lost"),
            ("duplicate = \"20%\"", " duplicated"),
            ("reorder = \"20%\"", " reordered"),
            ("bandwidth = \"1Mbit\"", " ms"),
            ("reset = \"100%\"", "none of "),
            ("loss = \"100%\"\nflap = \"100ms\"", " lost"),
            ("loss = \"100%\"\nconnections = \"new\"", "none of "),
            ("loss = \"100%\"\nconnections = \"established\"", "none of "),
        ] {
            let [effective, healed] = seen(fixture, one_way(), fields).await;
            let prefix = "keyquake's packet switch is impairing n1→n2; measured: n1→n2 ";
            assert!(effective.starts_with(prefix), "{fields}: {effective}");
            assert!(effective.contains(shows), "{fields}: {effective}");
            assert!(effective.contains("11 other links with "), "{effective}");
            assert!(
                healed.contains("; healed: measured: 12 open links"),
                "{healed}"
            );
        }
    });
}

pub fn shapes() {
    play(async |fixture, _| {
        let groups =
            |groups: &[&[u16]]| Target::Groups(groups.iter().map(|group| group.to_vec()).collect());
        for (target, fields, links) in [
            (Target::Leader, "", "n1→n2, n2→n1, n2→n3, n3→n2"),
            (Target::Leader, "way = \"out\"", "n2→n1, n2→n3"),
            (
                Target::Leader,
                "with = \"clients\"",
                "n2→clients, clients→n2",
            ),
            (groups(&[&[0], &[1, 2]]), "", "n1→n2, n1→n3, n2→n1, n3→n1"),
            (groups(&[&[0, 1], &[1, 2]]), "", "n1→n3, n3→n1"),
        ] {
            let fields = format!("loss = \"100%\"\n{fields}");
            let [effective, _] = seen(fixture, target, &fields).await;
            let prefix = format!("keyquake's packet switch is impairing {links}; measured: ");
            assert!(effective.starts_with(&prefix), "{effective}");
        }
    });
}

pub fn hold() {
    play(async |fixture, _| {
        let held = planned(&NETWORK_HOLD, Target::Leader, 300, "");
        let records = holds(fixture, held, async {}).await;
        let healed = records.evidence(FaultStep::Healed);
        let in_order = ") arrived in order; measured: 12 open links";
        assert!(healed.contains(in_order), "{healed}");
        let flapping = planned(&NETWORK_HOLD, Target::Leader, 300, "flap = \"100ms\"");
        holds(fixture, flapping, async {}).await;
    });
}

/// Lifts the impairment of one link without the fault's knowledge.
fn lifted(kind: &'static FaultKind, fields: &str, reason: &str) {
    play(async |fixture, _| {
        let lift = async { fixture.cluster.impair_link((1, 2), None).unwrap() };
        let impaired = planned(kind, Target::Leader, LONG, fields);
        let seen = lost(fixture, impaired, lift).await;
        assert!(seen.ends_with(reason), "{seen}");
    });
}

pub fn delay_lifted() {
    lifted(
        &NETWORK_DEGRADED,
        "delay = \"50ms\"",
        "; n2→n3 should have a higher latency",
    );
}

pub fn hold_lifted() {
    lifted(&NETWORK_HOLD, "", "; n2→n3 should deliver no packets");
}

pub fn loss_lifted() {
    play(async |fixture, _| {
        let lift = async { fixture.cluster.impair_link((0, 1), None).unwrap() };
        let target = Target::Cuts(vec![(0, 1)]);
        let impaired = planned(&NETWORK_DEGRADED, target, LONG, "loss = \"25%\"");
        let seen = lost(fixture, impaired, lift).await;
        assert!(
            seen.ends_with("; some probe datagrams should have been lost, but none were"),
            "{seen}"
        );
    });
}

pub fn port() {
    play(async |fixture, kind| {
        let of = |port: &str| {
            let fields = format!("delay = \"20ms\"\nport = \"{port}\"");
            planned(&NETWORK_DEGRADED, Target::Leader, 100, &fields)
        };
        let reason = never(fixture, of("raft")).await;
        assert_eq!(
            reason,
            "the store has no port `raft`; available ports: grpc"
        );
        let reason = never(fixture, of("grpc")).await;
        let unused = "the nodes sent no packet on port `grpc` over the affected links within 5 s";
        assert!(reason.ends_with(unused), "{reason}");

        let network = fixture.cluster.network();
        let address = SocketAddr::new(kind.node_ip(1), PORT);
        let listener = network
            .inside(1, || TcpListener::bind(address))
            .unwrap()
            .unwrap();
        let connect = || TcpStream::connect(address).unwrap();
        let mut near = network.inside(0, connect).unwrap();
        thread::spawn(move || {
            let (mut far, _) = listener.accept().unwrap();
            while far.read(&mut [0]).is_ok_and(|read| read > 0) {}
        });
        let talk = thread::spawn(move || {
            for _ in 0..100 {
                near.write_all(b"a").unwrap();
                thread::sleep(Duration::from_millis(10));
            }
        });
        let records = holds(fixture, of("grpc"), async {}).await;
        let healed = records.evidence(FaultStep::Healed);
        assert!(!healed.contains("; node packets affected: 0,"), "{healed}");
        talk.join().unwrap();
    });
}

pub fn no_switch() {
    let kind = enter_namespace();
    block_on(async {
        let fixture = Fixture::new(&kind, 2, launch_shell("exec sleep 1000")).await;
        let held = planned(&NETWORK_HOLD, Target::Leader, LONG, "");
        let reason = never(&fixture, held).await;
        let no_switch = "packets from n1 to n2 do not pass through keyquake's packet switch";
        assert!(reason.starts_with(no_switch), "{reason}");
        fixture.end().await;
    });
}

pub fn withheld_responses() {
    play_on(Wiring::Proxied { port: PORT }, async |fixture, kind| {
        let network = fixture.cluster.network();
        tokio::spawn(serve(listen(network, kind)));
        let client = client(network, kind).await;
        tokio::spawn(async move {
            loop {
                call(&client, "/store.Raft/Register").await;
            }
        });
        let of = |kind, method: &str, hold_ms, more: &str| {
            let fields = format!("answers-to = \"/store.Raft/{method}\"\n{more}");
            planned(kind, Target::Leader, hold_ms, &fields)
        };
        for (kind, more) in [
            (&NETWORK_HOLD, ""),
            (&NETWORK_DEGRADED, "delay = \"20ms\"\nway = \"out\""),
        ] {
            let records = holds(fixture, of(kind, "Register", 100, more), async {}).await;
            let healed = records.evidence(FaultStep::Healed);
            let delivered = ") were released";
            assert!(healed.ends_with(delivered), "{healed}");
        }
        let release = async {
            let released = fixture.cluster.withhold_responses(1, None).await;
            released.unwrap();
        };
        let reason = lost(fixture, of(&NETWORK_HOLD, "Register", LONG, ""), release).await;
        assert!(
            reason.ends_with("but is no longer withholding any"),
            "{reason}"
        );
        let reason = never(fixture, of(&NETWORK_HOLD, "Vote", LONG, "")).await;
        let none =
            "waited 10 s, but no response to /store.Raft/Vote was sent over the affected links";
        assert!(reason.ends_with(none), "{reason}");
    });
}
