//! The thread that carries packets between devices.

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

/// The longest IPv4 packet.
const PACKET_MAX: usize = 65_535;
/// The packets that are read from one device before the others get their turn.
const TURN: usize = 32;

/// A running switch. Its ends are named by their position; it ends when it is dropped.
pub struct PacketSwitch {
    shared: Arc<Shared>,
    /// Wakes the thread.
    bell: PipeWriter,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    devices: Vec<OwnedFd>,
    forwarding: Mutex<Forwarding>,
    is_over: AtomicBool,
}

impl PacketSwitch {
    /// Starts to carry packets between these devices, each with the address that is reached over it.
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

    /// Impairs the way from one end to another, or lets it carry everything (`None`). Packets that
    /// wait there arrive at once, in order.
    pub fn impair(&self, link: (usize, usize), impairment: Option<Impairment>) {
        let mut forwarding = self.shared.forwarding();
        forwarding.impair(Instant::now(), link, impairment);
        drop(forwarding);
        self.ring();
    }

    /// Lets connections from the first so many ends to a port of this one end at another port there.
    pub fn divert(&self, end: usize, askers: usize, diversion: Diversion) {
        let mut forwarding = self.shared.forwarding();
        forwarding.divert(end, askers, diversion);
    }

    /// The number of ends.
    pub fn ends(&self) -> usize {
        self.shared.devices.len()
    }

    /// What was done to packets on an impaired link since it was impaired.
    pub fn counts(&self, link: (usize, usize)) -> Option<LinkCounts> {
        self.shared.forwarding().counts(link)
    }

    fn ring(&self) {
        // An error means that the thread has ended.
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

    /// Carries packets until the switch is over, or a device is gone.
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

    /// Delivers the packets that have arrived until now.
    fn deliver(&self, forwarding: &mut Forwarding, now: Instant) {
        while let Some((to, packet)) = forwarding.next(now) {
            self.send(to, &packet);
        }
    }

    /// Waits for packets or the bell, or until a time. Says which of the devices have something to
    /// read, and last whether the bell has rung.
    fn wait(&self, rings: &PipeReader, until: Option<Instant>) -> nix::Result<Vec<bool>> {
        let all = self.devices.iter().map(AsFd::as_fd).chain([rings.as_fd()]);
        let mut all: Vec<_> = all.map(|one| PollFd::new(one, PollFlags::POLLIN)).collect();
        let time = until.map(|until| until.saturating_duration_since(Instant::now()).into());
        match ppoll(&mut all, time, None) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error),
        }
        Ok(all.iter().map(|one| one.any().unwrap_or(true)).collect())
    }

    /// Reads packets of a device and sends them on. An error means that the device is gone.
    fn carry(&self, from: usize, buffer: &mut [u8]) -> nix::Result<()> {
        let mut forwarding = self.forwarding();
        for _ in 0..TURN {
            let length = match read(&self.devices[from], buffer) {
                Ok(length) => length,
                Err(Errno::EAGAIN) => break,
                Err(Errno::EINTR) => continue,
                Err(error) => return Err(error),
            };
            // On a busy machine, the thread may have waited since the last packet.
            let now = Instant::now();
            // Packets that have waited come before those that pass.
            self.deliver(&mut forwarding, now);
            let packet = &mut buffer[..length];
            if let Some(to) = forwarding.take(now, from, packet) {
                self.send(to, packet);
            }
        }
        Ok(())
    }

    fn send(&self, to: usize, packet: &[u8]) {
        // A receiver without room loses packets, as with any switch.
        let _ = write(&self.devices[to], packet);
    }
}
