//! Child processes that cannot outlive their parent.
//!
//! Three mechanisms are combined, because none is sufficient alone:
//!
//! - A guard kills the child on drop, including during a panic.
//! - Each child has its own process group, so Ctrl-C reaches the parent first and grandchildren are killed too.
//! - The kernel's parent-death signal covers `kill -9` of the parent.
//!
//! The parent-death signal is tied to the spawning *thread*, so one long-lived thread spawns all children. It is set
//! through `setpriv` from util-linux, because the workspace forbids the unsafe code that `pre_exec` requires.

mod oom;

use std::ffi::{OsStr, OsString};
use std::fs::OpenOptions;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Once, OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;
use parking_lot::Mutex;
use tokio::sync::watch;

use oom::MemoryWatch;
pub(crate) use oom::{MemoryLimit, OomHistory};
pub use oom::{OomKill, OomKiller};

/// Timeout for a killed process to exit. The kernel frees even an API server's memory much faster.
const REAP_DEADLINE: Duration = Duration::from_secs(10);
/// Length of a clock tick in `/proc`, in seconds.
const TICK: f64 = 0.01;

/// A command line with its environment and working directory.
#[derive(Clone, Debug)]
pub struct Launch {
    executable: PathBuf,
    arguments: Vec<OsString>,
    environment: Vec<(String, Option<String>)>,
    directory: Option<PathBuf>,
    memory_limit: Option<Arc<MemoryLimit>>,
}

impl Launch {
    /// Creates a command. A bare name is resolved through the `PATH`.
    pub fn new(executable: impl Into<PathBuf>) -> Self {
        let executable = executable.into();
        Self { executable, arguments: Vec::new(), environment: Vec::new(), directory: None, memory_limit: None }
    }

    /// Adds an argument.
    #[must_use]
    pub fn arg(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.arguments.push(argument.as_ref().to_owned());
        self
    }

    /// Adds arguments.
    #[must_use]
    pub fn args<I: IntoIterator<Item = S>, S: AsRef<OsStr>>(mut self, arguments: I) -> Self {
        self.arguments.extend(arguments.into_iter().map(|argument| argument.as_ref().to_owned()));
        self
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(mut self, key: &str, value: &str) -> Self {
        self.environment.push((key.to_owned(), Some(value.to_owned())));
        self
    }

    /// Unsets the caller's proxy variables and `KUBECONFIG`, so the process connects only to its configured loopback
    /// addresses.
    #[must_use]
    pub fn on_loopback_only(mut self) -> Self {
        for key in ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy", "KUBECONFIG"] {
            // Insert first, so that variables set explicitly for this command take precedence.
            self.environment.insert(0, (key.to_owned(), None));
        }
        self
    }

    /// Unsets the variables that cargo sets for the binaries it runs. Build scripts such as ring's depend on them, so a
    /// nested cargo would rebuild everything, and so would the next manual build.
    #[must_use]
    pub fn without_cargo_env(mut self) -> Self {
        const CARGO_PREFIXES: [&str; 4] = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_CRATE_", "CARGO_BIN_"];
        let keys = std::env::vars_os().filter_map(|(key, _)| key.into_string().ok());
        let keys = keys.filter(|key| {
            CARGO_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
                || ["OUT_DIR", "RUSTC_BOOTSTRAP"].contains(&key.as_str())
        });
        self.environment.extend(keys.map(|key| (key, None)));
        self
    }

    /// Sets the working directory.
    #[must_use]
    pub fn dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.directory = Some(directory.into());
        self
    }

    /// Sets the memory limit of the process and its descendants.
    #[must_use]
    pub(crate) fn memory_limit(mut self, limit: Option<Arc<MemoryLimit>>) -> Self {
        self.memory_limit = limit;
        self
    }

    /// Returns the command line, for messages.
    pub fn display(&self) -> String {
        let mut text = self.executable.display().to_string();
        for argument in &self.arguments {
            text.push(' ');
            text.push_str(&argument.to_string_lossy());
        }
        text
    }

    /// Returns a shell script that runs the command with its environment and forwards the script's arguments.
    pub fn script(&self) -> String {
        let unset =
            self.environment.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| format!("--unset={key}"));
        let set = self.environment.iter().filter_map(|(key, value)| Some(format!("{key}={}", value.as_ref()?)));
        let arguments = self.arguments.iter().map(|argument| argument.to_string_lossy().into_owned());
        let words = unset.chain(set).chain([self.executable.display().to_string()]).chain(arguments);
        let quoted: Vec<String> = words.map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
        format!("exec env {} \"$@\"\n", quoted.join(" "))
    }

    fn command(&self) -> Command {
        let mut command = match setpriv() {
            Some(setpriv) => {
                let mut command = Command::new(setpriv);
                command.args(["--pdeathsig", "KILL", "--"]).arg(&self.executable);
                command
            }
            None => Command::new(&self.executable),
        };
        command.args(&self.arguments).process_group(0).stdin(Stdio::null());
        for (key, value) in &self.environment {
            match value {
                Some(value) => command.env(key, value),
                None => command.env_remove(key),
            };
        }
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        command
    }
}

/// A running or exited child process. Dropping it kills the process and its process group.
#[derive(Debug)]
pub struct Process {
    pid: Pid,
    /// Set by the reaper under the lock, so that no signal is sent to a reused PID.
    reaped_status: Arc<Mutex<Option<ExitStatus>>>,
    exit: watch::Receiver<Option<ExitStatus>>,
    memory: Option<Arc<MemoryWatch>>,
}

impl Process {
    /// Starts the process and appends its stdout and stderr to `log`.
    pub fn start(launch: &Launch, log: &Path) -> Result<Self> {
        let open = || OpenOptions::new().create(true).append(true).open(log);
        let out = open().with_context(|| format!("failed to open the log \"{}\"", log.display()))?;
        let err = out.try_clone().context("failed to duplicate the log file handle")?;
        let mut command = launch.command();
        command.stdout(out).stderr(err);
        let child = spawn(command).with_context(|| format!("failed to start \"{}\"", launch.executable.display()))?;
        Self::with_reaper(child, launch.memory_limit.as_ref()).context("failed to watch a child process")
    }

    fn with_reaper(child: Child, memory_limit: Option<&Arc<MemoryLimit>>) -> Result<Self> {
        let pid = Pid::from_raw(i32::try_from(child.id()).context("process ID exceeds 2^31")?);
        let ended = Arc::new(Mutex::new(None));
        let (sender, exit) = watch::channel(None);
        let shared = Arc::clone(&ended);
        // One waiting thread per child costs only a few pages and avoids races.
        thread::Builder::new()
            .name(format!("reap-{pid}"))
            .stack_size(64 * 1024)
            .spawn(move || reap(child, pid, &shared, &sender))?;
        let memory = memory_limit.map(|limit| limit.watch(pid, Arc::clone(&ended)));
        Ok(Self { pid, reaped_status: ended, exit, memory })
    }

    /// Returns the process ID.
    pub fn pid(&self) -> u32 {
        self.pid.as_raw().unsigned_abs()
    }

    /// Returns the exit status if the process has exited.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        *self.reaped_status.lock()
    }

    /// Waits for the process to exit.
    pub async fn wait(&self) -> Option<ExitStatus> {
        let mut exit = self.exit.clone();
        match exit.wait_for(Option::is_some).await {
            Ok(status) => *status,
            Err(_) => None,
        }
    }

    /// Sends a signal to the process, but not its group. Does nothing if it has exited.
    pub fn signal(&self, signal: Signal) {
        self.enforce_memory_limit();
        let ended = self.reaped_status.lock();
        if ended.is_none() {
            // The only possible error is ESRCH, which means that the process has already exited.
            let _ = kill(self.pid, signal);
        }
    }

    /// Sends SIGTERM, waits up to `grace`, and then kills the process group.
    pub async fn stop(&self, grace: Duration) {
        self.signal(Signal::SIGTERM);
        // A process suspended by SIGSTOP handles SIGTERM only after it is continued.
        self.signal(Signal::SIGCONT);
        if tokio::time::timeout(grace, self.wait()).await.is_err() {
            self.kill_group();
            let _ = tokio::time::timeout(REAP_DEADLINE, self.wait()).await;
        }
    }

    /// Kills the process group and blocks until the process has exited.
    pub fn kill_and_reap(&self) {
        self.kill_group();
        let deadline = Instant::now() + REAP_DEADLINE;
        while self.exit_status().is_none() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(2));
        }
    }

    /// Takes a last sample before a signal, because the record of the peak is lost when the process exits.
    fn enforce_memory_limit(&self) {
        if let Some(memory) = &self.memory {
            memory.enforce();
        }
    }

    fn kill_group(&self) {
        self.enforce_memory_limit();
        let ended = self.reaped_status.lock();
        if ended.is_none() {
            let _ = killpg(self.pid, Signal::SIGKILL);
            let _ = kill(self.pid, Signal::SIGKILL);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill_and_reap();
    }
}

fn reap(mut child: Child, pid: Pid, ended: &Mutex<Option<ExitStatus>>, exit: &watch::Sender<Option<ExitStatus>>) {
    // Wait without reaping, so the PID cannot be reused until `child.wait()` runs under the lock.
    while let Err(nix::Error::EINTR) = waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT) {}
    let mut ended = ended.lock();
    let status = child.wait().ok();
    *ended = status;
    drop(ended);
    exit.send_replace(status);
}

type Request = (Command, mpsc::Sender<io::Result<Child>>);

fn spawn(command: Command) -> io::Result<Child> {
    static SPAWNER: OnceLock<mpsc::Sender<Request>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (sender, requests) = mpsc::channel::<Request>();
        thread::spawn(move || {
            for (mut command, reply) in requests {
                let _ = reply.send(command.spawn());
            }
        });
        sender
    });
    let gone = || io::Error::other("the process spawner thread has exited");
    let (reply, response) = mpsc::channel();
    spawner.send((command, reply)).map_err(|_| gone())?;
    response.recv().map_err(|_| gone())?
}

fn setpriv() -> Option<&'static Path> {
    static SETPRIV: OnceLock<Option<PathBuf>> = OnceLock::new();
    static WARNING: Once = Once::new();
    let found = SETPRIV.get_or_init(|| find_on_path("setpriv")).as_deref();
    if found.is_none() {
        WARNING.call_once(|| {
            eprintln!(
                "warning: setpriv (util-linux) is not installed, so child processes will be left running if this \
                 process is killed with SIGKILL"
            );
        });
    }
    found
}

/// Finds an executable on the `PATH`.
pub fn find_on_path(executable: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(executable)).find(|file| file.is_file())
}

/// Returns the user plus system CPU time in seconds, with 10ms resolution. `pid` is a process ID or `thread-self`.
pub fn cpu_seconds(pid: &str) -> Result<f64> {
    let file = format!("/proc/{pid}/stat");
    let stat = std::fs::read_to_string(&file).with_context(|| format!("failed to read {file}"))?;
    // The parenthesized name is followed by the state, ten numbers, `utime` and `stime`.
    let numbers = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
    let ticks = numbers
        .map(str::parse::<f64>)
        .sum::<Result<f64, _>>()
        .with_context(|| format!("failed to parse \"{stat}\""))?;
    Ok(ticks * TICK)
}

/// Returns the resident memory of a process, in KiB.
pub fn resident_kibibytes(pid: u32) -> Result<u64> {
    read_status_number(pid, "VmRSS:")
}

/// Returns the most resident memory that a running process has had, in KiB.
pub fn peak_resident_kibibytes(pid: u32) -> Result<u64> {
    read_status_number(pid, "VmHWM:")
}

fn read_status_number(pid: u32, field: &str) -> Result<u64> {
    let file = format!("/proc/{pid}/status");
    let status = std::fs::read_to_string(&file).with_context(|| format!("failed to read {file}"))?;
    let number = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("{file} has no entry \"{field}\""))
}

/// Returns the last lines of a log, or an empty string if it is missing.
pub fn tail(log: &Path, lines: usize) -> String {
    let text = std::fs::read(log).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default();
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}
