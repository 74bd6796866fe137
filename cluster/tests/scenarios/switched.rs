//! Tests of TCP connections through the packet switch.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use keyquake_cluster::{Impairment, LinkRule, Matrix, Network, NetworkKind, Wiring};
use nix::sys::socket::{getsockopt, sockopt};

use crate::stage::{block_on, enter_namespace};

const SOON: Duration = Duration::from_secs(20);

/// Runs a scenario with three nodes on a switch.
fn play(scene: impl AsyncFnOnce(&Network, &NetworkKind)) {
    let kind = enter_namespace();
    block_on(async {
        let network = Network::wired(&kind, 3, Wiring::Switch).await.unwrap();
        scene(&network, &kind).await;
    });
}

fn impair(network: &Network, link: (u16, u16), impairment: Option<Impairment>) {
    let (switch, link) = network.switched(link).unwrap();
    switch.impair(link, impairment);
}

/// Opens a connection from the first node to the second.
fn connect(network: &Network, kind: &NetworkKind) -> std::io::Result<(TcpStream, TcpStream)> {
    let address = SocketAddr::new(kind.node_ip(1), 7000);
    let listener = network.inside(1, || TcpListener::bind(address)).unwrap()?;
    let connect = || TcpStream::connect_timeout(&address, SOON);
    let near = network.inside(0, connect).unwrap()?;
    let (far, _) = listener.accept()?;
    far.set_read_timeout(Some(SOON))?;
    near.set_read_timeout(Some(SOON))?;
    Ok((near, far))
}

pub fn held_in_order() {
    play(async |network, kind| {
        let (mut near, mut far) = connect(network, kind).unwrap();
        let hold = Impairment {
            hold: true,
            ..Impairment::default()
        };
        let mut received = [0; 300];
        for (link, hold) in [((0, 1), Some(hold)), ((0, 2), None)] {
            impair(network, link, hold);
        }
        for number in 0..100 {
            near.write_all(&[number; 3]).unwrap();
        }
        far.set_read_timeout(Some(Duration::from_millis(200)))
            .unwrap();
        let silence = far.read(&mut received).unwrap_err();
        assert_eq!(silence.kind(), ErrorKind::WouldBlock);
        impair(network, (0, 1), None);
        far.set_read_timeout(Some(SOON)).unwrap();
        far.read_exact(&mut received).unwrap();
        let expected: Vec<u8> = (0..100).flat_map(|number| [number; 3]).collect();
        assert_eq!(received.as_slice(), expected);
    });
}

pub fn refused() {
    play(async |network, kind| {
        let (mut near, _far) = connect(network, kind).unwrap();
        let refuse = Impairment {
            reset: 1.0,
            ..Impairment::default()
        };
        impair(network, (0, 1), Some(refuse));
        near.write_all(b"a").unwrap();
        let reset = near.read(&mut [0]).unwrap_err();
        assert_eq!(reset.kind(), ErrorKind::ConnectionReset);
        drop(near);
        let refused = connect(network, kind).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        impair(network, (0, 1), None);
        connect(network, kind).unwrap();
    });
}

/// Both ends of a connection use Reno, whatever the host's congestion control is.
pub fn without_bbr() {
    play(async |network, kind| {
        let (near, far) = connect(network, kind).unwrap();
        for stream in [near, far] {
            let name = getsockopt(&stream, sockopt::TcpCongestion).unwrap();
            assert_eq!(name.to_string_lossy().trim_end_matches('\0'), "reno");
        }
    });
}

pub fn cut() {
    play(async |network, _| {
        let open = Matrix::all_open(3);
        assert_eq!(network.probe(&open).await.unwrap(), open);
        network.set_link(2, 0, LinkRule::Cut).await.unwrap();
        let mut wanted = open.clone();
        wanted.set(2, 0, false);
        assert_eq!(network.probe(&wanted).await.unwrap(), wanted);
        network.set_link(2, 0, LinkRule::Open).await.unwrap();
        let started = Instant::now();
        while network.probe(&open).await.unwrap() != open {
            assert!(started.elapsed() < SOON);
        }
        let stranger = network.switched((0, 4)).err().unwrap().to_string();
        assert!(
            stranger.contains("do not pass through keyquake's packet switch"),
            "{stranger}"
        );
    });
}
