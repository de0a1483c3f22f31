//! Programs that somebody has installed, and whether they are new enough.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::{Program, golang};
use crate::process::find_on_path;

/// Path of a program that is installed and new enough: in `KUBEBUILDER_ASSETS`, else on the `PATH`. One that is too old
/// gets a note.
pub(super) fn installed(program: Program, notes: &mut Vec<String>) -> Option<PathBuf> {
    if golang::is_asked_for() {
        return None;
    }
    let given = std::env::var_os("KUBEBUILDER_ASSETS").map(|folder| PathBuf::from(folder).join(program.name()));
    let given = given.filter(|path| path.is_file());
    given.into_iter().chain(find_on_path(program.name())).find(|path| match check(program, path) {
        Ok(()) => true,
        Err(why) => {
            notes.push(format!("{} is not taken: {why}", path.display()));
            false
        }
    })
}

/// An error unless the program at this path is new enough; it says why not.
pub(super) fn check(program: Program, path: &Path) -> Result<(), String> {
    let (major, minor) = of(program, path)?;
    let (oldest_major, oldest_minor) = program.oldest();
    if (major, minor) >= (oldest_major, oldest_minor) {
        Ok(())
    } else {
        Err(format!("it is version {major}.{minor}, and {oldest_major}.{oldest_minor} or newer is needed"))
    }
}

/// Major and minor version of the program at this path; the error says why it has none.
pub(super) fn of(program: Program, path: &Path) -> Result<(u32, u32), String> {
    let output = Command::new(path).args(program.version_arguments()).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("it does not run: {error}"))?;
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said);
    parse(&said).ok_or_else(|| format!("it names no version, but says \"{}\"", said.trim()))
}

/// Major and minor number of the first word that looks like a version: `v1.37.2`, `3.6.0`, `2.42.0+ds`.
fn parse(text: &str) -> Option<(u32, u32)> {
    text.split_whitespace().find_map(|word| {
        let mut numbers = word.trim_start_matches('v').split('.');
        Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_found_in_what_programs_print() {
        for (text, version) in [
            ("etcd Version: 3.7.0\nGit SHA: Not provided\nGo Version: go1.26.8\n", (3, 7)),
            ("Kubernetes v1.37.2\n", (1, 37)),
            ("Client Version: v1.32.4-dispatcher\nKustomize Version: v5.5.0\n", (1, 32)),
            ("kwok version v0.8.0 go1.26.8 (linux/amd64)\n", (0, 8)),
            ("v4.3\n", (4, 3)),
            ("prometheus, version 2.42.0+ds (branch: debian/sid, revision: 2.42.0+ds-5+deb12u1)\n", (2, 42)),
        ] {
            assert_eq!(parse(text), Some(version), "{text}");
        }
        assert_eq!(parse("unknown flag: --version. See 'x --help'."), None);
    }
}
