//! The commands in pages of the docs, run as they are printed.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

/// The commands of a text, block by block.
pub fn blocks(page: &str) -> Vec<&str> {
    page.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap_or_default()).collect()
}

/// The blocks of commands under a heading of `docs/operations.md`.
pub fn operations(heading: &str) -> Vec<String> {
    let page = std::fs::read_to_string(e2e::repository().join("docs/operations.md")).unwrap();
    let (_, below) = page.split_once(&format!("## {heading}\n")).expect(heading);
    let found = blocks(below.split("\n##").next().unwrap());
    assert!(!found.is_empty(), "no commands under \"{heading}\"");
    found.into_iter().map(str::to_owned).collect()
}

/// The shell of a reader.
#[derive(Clone)]
pub struct Shell {
    folder: PathBuf,
    variables: Vec<(&'static str, OsString)>,
}

impl Shell {
    /// A shell in a folder, with more folders at the beginning of its `PATH`.
    pub fn new(folder: &Path, programs: &[&Path]) -> Self {
        let mut path = std::env::join_paths(programs).unwrap();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        Self { folder: folder.to_owned(), variables: vec![("PATH", path)] }
    }

    /// A copy of the shell with one more variable.
    pub fn with(&self, name: &'static str, value: impl Into<OsString>) -> Self {
        let mut shell = self.clone();
        shell.variables.push((name, value.into()));
        shell
    }

    /// Runs commands that must succeed, and answers what they printed.
    pub async fn run(&self, commands: &str) -> String {
        let mut shell = Command::new("bash");
        shell.args(["-euo", "pipefail", "-c", commands]).envs(self.variables.clone());
        let shell = shell.current_dir(&self.folder).stdin(Stdio::null()).kill_on_drop(true).output();
        let output = tokio::time::timeout(Duration::from_mins(3), shell).await.expect(commands).unwrap();
        let said = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        eprintln!("{commands}{said}");
        assert!(output.status.success(), "{commands}\n{said}");
        said
    }

    /// Runs the commands under a heading of `docs/operations.md`.
    pub async fn follow(&self, heading: &str) -> String {
        self.run(&operations(heading).concat()).await
    }
}
