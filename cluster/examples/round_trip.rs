//! Measures the round-trip time and throughput of a connection between two nodes.
//!
//!     cargo run --release --workspace --example round_trip -- cable|switch
//!
//! `scripts/measure/switch-cost.py` compares the results of the two modes.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use keyquake_cluster::{Network, NetworkMode, Wiring, enter_own_network};

const ROUND_TRIPS: u32 = 5_000;
const BYTES: usize = 64 << 20;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let wiring = match std::env::args().nth(1).as_deref() {
        Some("cable") => Wiring::Plain,
        Some("switch") => Wiring::Switch,
        _ => return Err("expected `cable` or `switch` as the first argument".into()),
    };
    let kind = enter_own_network(NetworkMode::Namespace)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let network = runtime.block_on(Network::wired(&kind, 2, wiring))?;
    let address = SocketAddr::new(kind.node_ip(1), 7000);
    let listener = network.inside(1, || TcpListener::bind(address))??;
    let near = network.inside(0, || TcpStream::connect(address))??;
    let (far, _) = listener.accept()?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let responder = thread::spawn(move || echo(far));
    let (round_trip, seconds) = measure(near)?;
    responder.join().map_err(|_| "the echo thread panicked")??;
    let us = round_trip.as_secs_f64() * 1e6;
    let speed = BYTES as f64 / 1e6 / seconds.as_secs_f64();
    println!("{us:.1} us, {speed:.0} MB/s");
    Ok(())
}

/// Returns the median round-trip time and the time to transfer `BYTES` bytes.
fn measure(mut near: TcpStream) -> std::io::Result<(Duration, Duration)> {
    let mut times = Vec::new();
    for _ in 0..ROUND_TRIPS {
        let started = Instant::now();
        near.write_all(&[1])?;
        near.read_exact(&mut [0])?;
        times.push(started.elapsed());
    }
    times.sort_unstable();
    let started = Instant::now();
    near.write_all(&vec![0; BYTES])?;
    near.read_exact(&mut [0])?;
    Ok((times[times.len() / 2], started.elapsed()))
}

/// Echoes each single byte, then acknowledges the bulk transfer with one byte.
fn echo(mut far: TcpStream) -> std::io::Result<()> {
    for _ in 0..ROUND_TRIPS {
        let mut byte = [0];
        far.read_exact(&mut byte)?;
        far.write_all(&byte)?;
    }
    far.read_exact(&mut vec![0; BYTES])?;
    far.write_all(&[1])
}
