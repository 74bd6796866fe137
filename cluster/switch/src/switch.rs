//! The thread that forwards packets between devices.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::unistd::{read, write};

use crate::divert::Diversion;
use crate::forwarding::Forwarding;
use crate::impairment::Impairment;
use crate::link::LinkCounts;

/// The maximum size of an IPv4 packet.
const PACKET_MAX: usize = 65_535;
/// The maximum number of packets to read from one device before serving the others.
const TURN: usize = 32;

/// A running switch, whose endpoints are identified by their position. Dropping it stops the switch.
pub struct PacketSwitch {
    shared: Arc<Shared>,
    /// A pipe that wakes the forwarding thread.
    bell: PipeWriter,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    devices: Vec<OwnedFd>,
    forwarding: Mutex<Forwarding>,
    is_over: AtomicBool,
}

impl PacketSwitch {
    /// Starts forwarding packets between these devices. Each device is paired with the IP address that is reachable
    /// through it.
    pub fn start(ends: Vec<(Ipv4Addr, OwnedFd)>) -> io::Result<Self> {
        let (addresses, devices) = ends.into_iter().unzip();
        let shared = Arc::new(Shared {
            devices,
            forwarding: Mutex::new(Forwarding::new(addresses)),
            is_over: AtomicBool::new(false),
        });
        let (rings, bell) = io::pipe()?;
        let for_thread = Arc::clone(&shared);
        let thread = thread::Builder::new().name("switch".into());
        let thread = thread.spawn(move || for_thread.run(rings))?;
        Ok(Self {
            shared,
            bell,
            thread: Some(thread),
        })
    }

    /// Sets or clears the impairment of one direction of a link. Packets that are queued on it are delivered
    /// immediately, in order.
    pub fn impair(&self, link: (usize, usize), impairment: Option<Impairment>) {
        let mut forwarding = self.shared.forwarding();
        forwarding.impair(Instant::now(), link, impairment);
        drop(forwarding);
        self.ring();
    }

    /// Redirects connections from the first `askers` endpoints to another port of endpoint `end`.
    pub fn divert(&self, end: usize, askers: usize, diversion: Diversion) {
        let mut forwarding = self.shared.forwarding();
        forwarding.divert(end, askers, diversion);
    }

    /// Returns the number of endpoints.
    pub fn ends(&self) -> usize {
        self.shared.devices.len()
    }

    /// Returns the packet counts of a link since it was impaired, or `None` if it is not impaired.
    pub fn counts(&self, link: (usize, usize)) -> Option<LinkCounts> {
        self.shared.forwarding().counts(link)
    }

    fn ring(&self) {
        // An error means that the thread has exited.
        let _ = (&self.bell).write(&[0]);
    }
}

impl Drop for PacketSwitch {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Release);
        self.ring();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn forwarding(&self) -> MutexGuard<'_, Forwarding> {
        let forwarding = self.forwarding.lock();
        forwarding.unwrap_or_else(PoisonError::into_inner)
    }

    /// Forwards packets until the switch is dropped or a device disappears.
    fn run(&self, mut rings: PipeReader) {
        let mut buffer = vec![0; PACKET_MAX];
        while !self.is_over.load(Ordering::Acquire) {
            let mut forwarding = self.forwarding();
            self.deliver(&mut forwarding, Instant::now());
            let next = forwarding.next_arrival();
            drop(forwarding);
            let Ok(ready) = self.wait(&rings, next) else {
                return;
            };
            if ready[self.devices.len()] {
                let _ = rings.read(&mut buffer[..64]);
            }
            for from in (0..self.devices.len()).filter(|from| ready[*from]) {
                if self.carry(from, &mut buffer).is_err() {
                    return;
                }
            }
        }
    }

    /// Delivers the queued packets that are due by `now`.
    fn deliver(&self, forwarding: &mut Forwarding, now: Instant) {
        while let Some((to, packet)) = forwarding.next(now) {
            self.send(to, &packet);
        }
    }

    /// Waits for a packet, a wake-up or the deadline `until`. Returns a readability flag for each device, followed by
    /// one for the wake-up pipe.
    fn wait(&self, rings: &PipeReader, until: Option<Instant>) -> nix::Result<Vec<bool>> {
        let mut all: Vec<_> = self
            .devices
            .iter()
            .map(AsFd::as_fd)
            .chain([rings.as_fd()])
            .map(|one| PollFd::new(one, PollFlags::POLLIN))
            .collect();
        let time = until.map(|until| until.saturating_duration_since(Instant::now()).into());
        match ppoll(&mut all, time, None) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error),
        }
        Ok(all.iter().map(|one| one.any().unwrap_or(true)).collect())
    }

    /// Reads and forwards packets from one device. An error means that the device is gone.
    fn carry(&self, from: usize, buffer: &mut [u8]) -> nix::Result<()> {
        let mut forwarding = self.forwarding();
        for _ in 0..TURN {
            let length = match read(&self.devices[from], buffer) {
                Ok(length) => length,
                Err(Errno::EAGAIN) => break,
                Err(Errno::EINTR) => continue,
                Err(error) => return Err(error),
            };
            // Read the clock for each packet, because the thread may have been descheduled on a busy host.
            let now = Instant::now();
            // Deliver due packets first, so that this packet does not overtake them.
            self.deliver(&mut forwarding, now);
            let packet = &mut buffer[..length];
            if let Some(to) = forwarding.take(now, from, packet) {
                self.send(to, packet);
            }
        }
        Ok(())
    }

    fn send(&self, to: usize, packet: &[u8]) {
        // Like any switch, drop the packet if the receiver's queue is full.
        let _ = write(&self.devices[to], packet);
    }
}
