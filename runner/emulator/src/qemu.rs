//! Starts QEMU and controls it over QMP.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind, Read, Seek, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use nix::errno::Errno;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::mailbox::{ADDRESS, BYTES};

const BINARY: &str = "qemu-system-x86_64";
/// The size of the VM's RAM. Only the parts that the VM touches use space on the host.
pub const MEMORY: u64 = 3 << 30;
/// The pvpanic port. Writing to it reports a panic, which makes QEMU pause the VM.
pub const PAUSE_PORT: u16 = 0x505;
/// The interval at which a VM is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A VM is considered stuck if its clock does not advance for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of console lines to include in an error.
const LAST_LINES: usize = 8;

/// Returns QEMU's version string. Fails if QEMU is not installed.
pub fn version() -> anyhow::Result<String> {
    ensure!(
        cfg!(target_arch = "x86_64"),
        "exact runs require x86-64, but this host is {}",
        std::env::consts::ARCH
    );
    let output = Command::new(BINARY).arg("--version").output().map_err(|error| match error.kind() {
        ErrorKind::NotFound => anyhow!(
            "{BINARY} not found, but exact runs require it; on Debian and Ubuntu, run `apt-get install \
             qemu-system-x86`"
        ),
        _ => anyhow!("failed to start {BINARY}: {error}"),
    })?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

/// How the guest's memory file is mapped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Memory {
    /// The guest's changes are written to the file.
    Written,
    /// The mapping is copy-on-write, so the file is not modified.
    Copied,
}

/// The files of a VM.
pub struct Files<'a> {
    pub memory: (&'a Path, Memory),
    /// The directory that holds the mailbox and the console log.
    pub dir: &'a Path,
}

impl Files<'_> {
    pub fn mailbox(&self) -> PathBuf {
        self.dir.join("mailbox")
    }

    fn console(&self) -> PathBuf {
        self.dir.join("console")
    }

    fn errors(&self) -> PathBuf {
        self.dir.join("errors")
    }

    fn socket(&self) -> PathBuf {
        self.dir.join("qmp")
    }
}

/// Returns how long a thread has waited for a CPU in total, or `None` if the kernel does not report it.
fn scheduling_delay(process: u32, thread: u64) -> Option<Duration> {
    let fields = fs::read_to_string(format!("/proc/{process}/task/{thread}/schedstat")).ok()?;
    Some(Duration::from_nanos(
        fields.split(' ').nth(1)?.parse().ok()?,
    ))
}

/// A running VM. Dropping it kills QEMU.
pub struct Qemu {
    child: Child,
    /// The QMP connection.
    control: BufReader<UnixStream>,
    /// The part of the next line that has been received so far.
    line: String,
    /// Whether the guest has paused the VM.
    is_paused: bool,
    texts: OutputFiles,
    /// The ID of the thread that emulates the CPU, once the VM is running.
    cpu_thread: Option<u64>,
}

/// The guest's console log and QEMU's stderr.
struct OutputFiles([File; 2]);

impl Qemu {
    /// Starts a VM with the extra QEMU arguments `more`. If `terminal` is set, the second serial port is connected to
    /// this process's terminal.
    pub fn start(files: &Files<'_>, more: &[&str], terminal: bool) -> anyhow::Result<Qemu> {
        let (memory, kind) = files.memory;
        let mut command = Command::new(BINARY);
        // The clock advances by 2 ns per instruction, and idle time is skipped.
        command.args(["-accel", "tcg,thread=single"]);
        command.args(["-icount", "shift=1,sleep=off"]);
        command.args(["-rtc", "base=2026-01-01,clock=vm", "-seed", "1"]);
        // Disable the hardware RNG, and features that only slow down emulation.
        let model = "max,-rdrand,-rdseed,-smap,-smep,-erms";
        command.args(["-cpu", model, "-smp", "1"]);
        command.args(["-nodefaults", "-no-user-config", "-display", "none"]);
        command.args(["-S", "-no-reboot", "-action", "panic=pause"]);
        command.args(["-device", "pvpanic"]);
        let megabytes = MEMORY >> 20;
        command.args(["-m", &format!("{megabytes}M,slots=1,maxmem=8G")]);
        command.args(["-machine", "pc,nvdimm=on,memory-backend=memory"]);
        let backend = |id: &str, path: &Path, size: u64, share: &str| {
            // QEMU escapes a comma in a value by doubling it.
            let path = path.display().to_string().replace(',', ",,");
            format!("memory-backend-file,id={id},size={size},mem-path={path},share={share}")
        };
        let share = if kind == Memory::Written { "on" } else { "off" };
        command.args(["-object", &backend("memory", memory, MEMORY, share)]);
        command.args([
            "-object",
            &backend("mailbox", &files.mailbox(), BYTES, "on"),
        ]);
        command.args(["-device", &format!("nvdimm,memdev=mailbox,addr={ADDRESS}")]);
        let path = |path: PathBuf| path.display().to_string().replace(',', ",,");
        let console = path(files.console());
        let console = format!("file,id=console,path={console},append=on");
        command.args(["-chardev", &console, "-serial", "chardev:console"]);
        if terminal {
            command.args(["-chardev", "stdio,id=terminal,signal=off"]);
            command.args(["-serial", "chardev:terminal"]);
        } else {
            command.args(["-serial", "null"]).stdin(Stdio::null());
            command.stdout(Stdio::null());
        }
        let socket = path(files.socket());
        command.args(["-qmp", &format!("unix:{socket},server=on,wait=off")]);
        command.args(more);
        let create = |path| {
            File::options()
                .read(true)
                .append(true)
                .create_new(true)
                .open(path)
        };
        let (console, errors) = (create(files.console())?, create(files.errors())?);
        command.stderr(errors.try_clone()?);
        let texts = OutputFiles([console, errors]);
        let cpu = pick_cpu()?;
        let prepare = move || {
            nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
            sched_setaffinity(Pid::from_raw(0), &cpu)?;
            Ok(())
        };
        // SAFETY: the closure only makes system calls and does not allocate.
        unsafe { command.pre_exec(prepare) };
        let mut child = command.spawn().context("failed to start QEMU")?;
        let control = loop {
            match UnixStream::connect(files.socket()) {
                Ok(stream) => break stream,
                Err(_) if child.try_wait()?.is_none() => sleep(POLL_INTERVAL),
                Err(_) => bail!("QEMU exited during startup: {}", texts.last_lines()),
            }
        };
        let mut qemu = Qemu {
            child,
            control: BufReader::new(control),
            line: String::new(),
            is_paused: false,
            texts,
            cpu_thread: None,
        };
        qemu.control
            .get_ref()
            .set_read_timeout(Some(POLL_INTERVAL))?;
        qemu.order("qmp_capabilities", &json!({}))?;
        // QEMU responds only after it has opened all its files. Unlinking them at this point leaves nothing to clean
        // up, no matter how QEMU is killed.
        for file in [
            files.mailbox(),
            files.console(),
            files.errors(),
            files.socket(),
        ] {
            fs::remove_file(file)?;
        }
        // Ignore the error, which is expected if the directory also holds the VM's memory file.
        let _ = fs::remove_dir(files.dir);
        // Leave the guest's RAM out of saved states, because it is already stored in a file.
        let capabilities = json!([{ "capability": "x-ignore-shared", "state": true }]);
        let capabilities = json!({ "capabilities": capabilities });
        qemu.order("migrate-set-capabilities", &capabilities)?;
        Ok(qemu)
    }

    /// Sends a QMP command and waits for the response.
    pub fn order(&mut self, name: &str, arguments: &Value) -> anyhow::Result<Value> {
        let order = format!("{}\n", json!({ "execute": name, "arguments": arguments }));
        let mut response = || -> anyhow::Result<Value> {
            self.control.get_mut().write_all(order.as_bytes())?;
            loop {
                let Some(mut response) = self.message()? else {
                    continue;
                };
                if let Some(error) = response.get("error") {
                    bail!("{error}");
                }
                if let Some(response) = response.get_mut("return") {
                    return Ok(response.take());
                }
            }
        };
        let response = response();
        response.with_context(|| format!("QEMU command {name} failed: {}", self.texts.last_lines()))
    }

    /// Reads the next response or event. Returns `None` if the read times out.
    fn message(&mut self) -> anyhow::Result<Option<Value>> {
        match self.control.read_line(&mut self.line) {
            Ok(0) => bail!("QEMU has exited"),
            Ok(_) => {}
            // The partial line stays in `self.line` for the next call.
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            Err(error) => return Err(error.into()),
        }
        let message: Value = serde_json::from_str(&std::mem::take(&mut self.line))?;
        self.is_paused |= message["event"] == "GUEST_PANICKED";
        Ok(Some(message))
    }

    /// Waits until the guest pauses the VM (`true`) or powers it off (`false`). `keep_on` is called many times per
    /// second and can cancel the wait. No commands are sent to QEMU, because they would perturb the run.
    pub fn wait(&mut self, keep_on: &mut dyn FnMut() -> bool) -> anyhow::Result<bool> {
        loop {
            if std::mem::take(&mut self.is_paused) {
                return Ok(true);
            }
            if let Some(status) = self.child.try_wait()? {
                let error = self.texts.last_lines();
                ensure!(status.success(), "QEMU failed ({status}): {error}");
                return Ok(false);
            }
            ensure!(keep_on(), "the VM was stopped");
            // Reading fails while QEMU is exiting.
            if self.message().is_err() {
                sleep(POLL_INTERVAL);
            }
        }
    }

    /// Like [`Qemu::wait`], but for a VM that runs a job. `clock` reads the job's elapsed time, which is passed to
    /// `watch`.
    ///
    /// Fails if the job's time stops advancing, unless QEMU is merely waiting for a CPU on a busy host.
    pub fn wait_for_job(
        &mut self,
        clock: &dyn Fn() -> Duration,
        watch: &mut dyn FnMut(Duration) -> bool,
    ) -> anyhow::Result<bool> {
        let (process, thread) = (self.child.id(), self.cpu_thread);
        let delay = || {
            thread
                .and_then(|thread| scheduling_delay(process, thread))
                .unwrap_or_default()
        };
        let mut last = (clock(), Instant::now(), delay());
        let mut is_stuck = false;
        let result = self.wait(&mut || {
            let (now, (before, since, delay_before)) = (clock(), last);
            if now != before {
                last = (now, Instant::now(), delay());
            } else if since.elapsed() > STALL_TIMEOUT {
                is_stuck = since.elapsed() > STALL_TIMEOUT + delay().saturating_sub(delay_before);
            }
            !is_stuck && watch(now)
        });
        let time = last.0.as_secs_f64();
        ensure!(
            !is_stuck,
            "the VM is stuck: its clock stopped at {time:.1} s"
        );
        result
    }

    /// Saves the VM's state, except for its memory, to a file and terminates the VM.
    pub fn save(mut self, state: &Path) -> anyhow::Result<()> {
        let failed = || format!("failed to save a snapshot to {}", state.display());
        let to = format!("exec:cat > {}", quoted(state)?);
        self.order("migrate", &json!({ "uri": to }))?;
        self.moved().with_context(failed)?;
        Ok(())
    }

    /// Loads a saved state and resumes the VM.
    pub fn load(&mut self, state: &Path) -> anyhow::Result<()> {
        let failed = || format!("failed to read the snapshot {}", state.display());
        let from = format!("exec:cat {}", quoted(state)?);
        self.order("migrate-incoming", &json!({ "uri": from }))?;
        self.moved().with_context(failed)?;
        // Wait until the state is fully loaded. QEMU would pause the VM again if it were resumed earlier.
        while self.order("query-status", &json!({}))?["status"] == "inmigrate" {
            sleep(Duration::from_millis(1));
        }
        self.resume()
    }

    /// Starts or resumes the VM.
    pub fn resume(&mut self) -> anyhow::Result<()> {
        self.yield_to_timers()?;
        self.order("cont", &json!({}))?;
        Ok(())
    }

    /// Prioritizes QEMU's timer thread over its CPU thread. See [`pick_cpu`].
    fn yield_to_timers(&mut self) -> anyhow::Result<()> {
        let cpus = self.order("query-cpus-fast", &json!({}))?;
        let thread = cpus[0]["thread-id"]
            .as_u64()
            .context("QEMU did not report its CPU thread")?;
        self.cpu_thread = Some(thread);
        // SAFETY: the call takes no pointers.
        let set = unsafe { libc::setpriority(libc::PRIO_PROCESS, thread as u32, 19) };
        Errno::result(set).context("failed to set the priority of QEMU's CPU thread")?;
        // Real-time priority requires root. Without it, the timer thread occasionally still runs late.
        let first = self.child.id() as libc::pid_t;
        let priority = libc::sched_param { sched_priority: 1 };
        // SAFETY: the kernel only reads the priority.
        let _ = unsafe { libc::sched_setscheduler(first, libc::SCHED_FIFO, &priority) };
        Ok(())
    }

    fn moved(&mut self) -> anyhow::Result<()> {
        loop {
            let state = self.order("query-migrate", &json!({}))?;
            match state["status"].as_str() {
                Some("completed") => return Ok(()),
                Some("failed" | "cancelled") => {
                    bail!("the QEMU migration failed: {}", self.texts.last_lines())
                }
                _ => sleep(Duration::from_millis(2)),
            }
        }
    }

    /// Returns the last lines of output from the guest and QEMU.
    pub fn last_lines(&self) -> String {
        self.texts.last_lines()
    }
}

impl Drop for Qemu {
    fn drop(&mut self) {
        // Errors mean that QEMU has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl OutputFiles {
    fn last_lines(&self) -> String {
        let mut text = Vec::new();
        for file in &self.0 {
            // Ignore read errors, since this output only adds context to another error.
            let mut file = file;
            let _ = file.rewind().and_then(|()| file.read_to_end(&mut text));
        }
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<_> = text
            .lines()
            .filter(|line| !line.trim().is_empty())
            .collect();
        let last = &lines[lines.len().saturating_sub(LAST_LINES)..];
        match last {
            [] => "no output".to_owned(),
            last => format!("last output:\n  {}", last.join("\n  ")),
        }
    }
}

/// Picks the host CPU to pin the next VM to.
///
/// QEMU's timer thread and CPU thread must share one host CPU. The timer thread may advance the guest's clock only
/// while the CPU thread is idle, and it checks that without a lock.
fn pick_cpu() -> anyhow::Result<CpuSet> {
    static STARTED: AtomicUsize = AtomicUsize::new(0);
    let allowed = sched_getaffinity(Pid::from_raw(0))?;
    let all: Vec<usize> = (0..CpuSet::count())
        .filter(|number| allowed.is_set(*number).unwrap_or(false))
        .collect();
    let next = STARTED.fetch_add(1, Ordering::Relaxed) + std::process::id() as usize;
    let mut cpu = CpuSet::new();
    cpu.set(all[next % all.len()])?;
    Ok(cpu)
}

/// Quotes a path for the shell.
fn quoted(path: &Path) -> anyhow::Result<String> {
    let text = path.to_str().context("the cache path is not valid UTF-8")?;
    Ok(format!("'{}'", text.replace('\'', r"'\''")))
}
