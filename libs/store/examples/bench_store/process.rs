//! Child processes that never outlive this process, however it exits.

use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use anyhow::{Context as _, Result};

/// A child process that is killed on drop, and by the kernel when the thread that spawned it exits.
pub struct Process {
    child: Child,
}

impl Process {
    /// Starts `binary`. Must be called from the main thread.
    pub fn start(binary: &str, arguments: &[String], configure: impl FnOnce(&mut Command)) -> Result<Self> {
        let mut command = if has_setpriv() {
            let mut command = Command::new("setpriv");
            command.args(["--pdeathsig", "KILL", "--", binary]);
            command
        } else {
            Command::new(binary)
        };
        command.args(arguments).stdin(Stdio::null());
        configure(&mut command);
        let child = command.spawn().with_context(|| format!("failed to start '{binary}'"))?;
        Ok(Self { child })
    }

    /// Returns the PID.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the underlying child, for access to its pipes.
    pub fn child(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Fails only if the child has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn has_setpriv() -> bool {
    static FOUND: OnceLock<bool> = OnceLock::new();
    *FOUND.get_or_init(|| {
        let found = e2e::process::find_on_path("setpriv").is_some();
        if !found {
            eprintln!(
                "note: setpriv (util-linux) is not installed; child processes will be orphaned if this process is killed with SIGKILL"
            );
        }
        found
    })
}
