//! Finds installed tools and checks their versions.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::Tool;
use super::tool::is_source_build_forced;
use crate::process::find_on_path;

/// Returns the path of a recent enough installed tool, searching `KUBEBUILDER_ASSETS` and then the `PATH`. Adds a
/// notice for each unusable candidate.
pub(super) fn find_installed(tool: Tool, notices: &mut Vec<String>) -> Option<PathBuf> {
    if is_source_build_forced() {
        return None;
    }
    let configured = std::env::var_os("KUBEBUILDER_ASSETS").map(|dir| PathBuf::from(dir).join(tool.name()));
    let configured = configured.filter(|path| path.is_file());
    configured.into_iter().chain(find_on_path(tool.name())).find(|path| match check(tool, path) {
        Ok(()) => true,
        Err(reason) => {
            notices.push(format!("Ignoring {}: {reason}", path.display()));
            false
        }
    })
}

/// Checks that the tool at `path` has the selected version, or else at least the minimum version. The error gives the reason.
pub(super) fn check(tool: Tool, path: &Path) -> Result<(), String> {
    let (major, minor) = detect(tool, path)?;
    if let Some(selected) = tool.selected_version() {
        let found = format!("{major}.{minor}");
        return if found == selected { Ok(()) } else { Err(format!("found version {found}, need {selected}")) };
    }
    let (min_major, min_minor) = tool.min_version();
    if (major, minor) >= (min_major, min_minor) {
        Ok(())
    } else {
        Err(format!("found version {major}.{minor}, need {min_major}.{min_minor} or newer"))
    }
}

/// Runs the tool at `path` and returns its major and minor version.
pub(super) fn detect(tool: Tool, path: &Path) -> Result<(u32, u32), String> {
    let output = Command::new(path).args(tool.version_arguments()).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("failed to run: {error}"))?;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    parse(&printed).ok_or_else(|| format!("no version found in output \"{}\"", printed.trim()))
}

/// Parses the major and minor number of the first word that looks like a version, such as `v1.37.2`, `3.6.0` or
/// `2.42.0+ds`.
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
    fn parses_version_from_tool_output() {
        for (text, version) in [
            ("etcd Version: 3.7.0\nGit SHA: Not provided\nGo Version: go1.26.8\n", (3, 7)),
            ("Kubernetes v1.37.2\n", (1, 37)),
            ("Client Version: v1.32.4-dispatcher\nKustomize Version: v5.5.0\n", (1, 32)),
            ("v4.3\n", (4, 3)),
            ("prometheus, version 2.42.0+ds (branch: debian/sid, revision: 2.42.0+ds-5+deb12u1)\n", (2, 42)),
        ] {
            assert_eq!(parse(text), Some(version), "{text}");
        }
        assert_eq!(parse("unknown flag: --version. See 'x --help'."), None);
    }
}
