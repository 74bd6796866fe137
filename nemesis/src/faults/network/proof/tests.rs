//! Tests for the interpretation of link measurements.

use super::*;

const MS: Duration = Duration::from_millis(1);

/// Evaluates `hit`, the measurements of an impaired link, alongside a healthy link that delivers ten datagrams without
/// delay.
fn doubt(impairment: Impairment, hit: LinkFigures) -> Option<Unconfirmed> {
    let proof = Proof {
        links: &[(0, 1)],
        impairment: &impairment,
        clients: 3,
    };
    proof.doubt(&[((0, 1), hit), ((1, 0), healthy_link())], SILENT_FOR)
}

fn healthy_link() -> LinkFigures {
    LinkFigures {
        sent: 10,
        arrived: 10,
        fastest: MS / 5,
        median: MS / 5,
        slowest: MS / 2,
        ..LinkFigures::default()
    }
}

fn after(ms: u32) -> LinkFigures {
    LinkFigures {
        fastest: MS * ms,
        median: MS * ms,
        slowest: MS * ms,
        ..healthy_link()
    }
}

#[track_caller]
fn refutes(impairment: Impairment, hit: LinkFigures, what: &str) {
    let doubt = doubt(impairment, hit);
    let Some(Unconfirmed::Refuted(reason)) = doubt else {
        panic!("{doubt:?}");
    };
    assert_eq!(reason, what);
}

#[test]
fn healthy_link_refutes_impairment() {
    let none = Impairment::default();
    let late = Impairment {
        delay: MS * 50,
        jitter: MS * 10,
        ..none.clone()
    };
    refutes(
        late.clone(),
        after(39),
        "n1→n2 should have a higher latency",
    );
    assert_eq!(doubt(late, after(40)), None);
    let held = Impairment {
        hold: true,
        ..none.clone()
    };
    refutes(held.clone(), after(1), "n1→n2 should deliver no packets");
    assert_eq!(doubt(held, LinkFigures::default()), None);
    let narrow = Impairment {
        bandwidth: Some(1_000_000),
        ..none
    };
    refutes(
        narrow.clone(),
        after(9),
        "n1→n2 should have a lower bandwidth",
    );
    assert_eq!(doubt(narrow, after(20)), None);
}

#[test]
fn refuting_random_loss_needs_many_datagrams() {
    let loss = Impairment {
        loss: 0.1,
        ..Impairment::default()
    };
    let not_yet = doubt(loss.clone(), healthy_link());
    assert!(
        matches!(not_yet, Some(Unconfirmed::NotYet(_))),
        "{not_yet:?}"
    );
    let many = LinkFigures {
        sent: 141,
        arrived: 141,
        ..healthy_link()
    };
    refutes(
        loss.clone(),
        many,
        "some probe datagrams should have been lost, but none were",
    );
    let on_their_way = LinkFigures {
        arrived: 10,
        ..many
    };
    let not_yet = doubt(loss.clone(), on_their_way);
    assert!(
        matches!(not_yet, Some(Unconfirmed::NotYet(_))),
        "{not_yet:?}"
    );
    let one = LinkFigures {
        arrived: 9,
        lost: 1,
        ..healthy_link()
    };
    assert_eq!(doubt(loss, one), None);
}

#[test]
fn overtaken_datagram_may_still_arrive() {
    let reorder = Impairment {
        reorder: 0.3,
        ..Impairment::default()
    };
    let many = LinkFigures {
        sent: 60,
        arrived: 60,
        ..healthy_link()
    };
    refutes(
        reorder.clone(),
        many,
        "some probe datagrams should have been reordered, but none were",
    );
    let some_missing = LinkFigures {
        arrived: 50,
        lost: 10,
        ..many
    };
    let not_yet = doubt(reorder, some_missing);
    assert!(
        matches!(not_yet, Some(Unconfirmed::NotYet(_))),
        "{not_yet:?}"
    );
}

#[test]
fn a_flapping_link_shows_both_phases() {
    let flapping = |loss, delay| Impairment {
        loss,
        delay,
        flap: Some(MS * 100),
        ..Impairment::default()
    };
    let is_doubted = |impairment, figures| match doubt(impairment, figures) {
        Some(Unconfirmed::NotYet(_)) => true,
        None => false,
        refuted => panic!("{refuted:?}"),
    };
    let lost = LinkFigures {
        arrived: 5,
        lost: 5,
        ..healthy_link()
    };
    assert!(is_doubted(flapping(1.0, Duration::ZERO), healthy_link()));
    assert!(is_doubted(
        flapping(1.0, Duration::ZERO),
        LinkFigures::default()
    ));
    assert!(!is_doubted(flapping(1.0, Duration::ZERO), lost));
    let sometimes_late = LinkFigures {
        slowest: MS * 50,
        ..healthy_link()
    };
    assert!(is_doubted(flapping(0.0, MS * 50), healthy_link()));
    assert!(is_doubted(flapping(0.0, MS * 50), after(50)));
    assert!(!is_doubted(flapping(0.0, MS * 50), sometimes_late));
}

#[test]
fn detects_blocked_link_outside_the_target() {
    let cut = Impairment::cut();
    let proof = Proof {
        links: &[(0, 1)],
        impairment: &cut,
        clients: 2,
    };
    let none = LinkFigures::default();
    let doubt = proof.doubt(&[((0, 1), none), ((2, 0), none)], SILENT_FOR);
    let text = "clients→n1 should be unaffected, but delivered no probe datagrams".to_owned();
    assert_eq!(doubt, Some(Unconfirmed::NotYet(text)));
}
