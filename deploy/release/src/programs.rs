//! Our programs as they are shipped: linked statically, without symbols.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

/// The variable that switches the hooks of tests, as it would stand in a program that has them.
const FAULTS: &[u8] = b"CLUSTERROLLOUT_FAULT_FILE";

/// Builds programs of the workspace, all in one go; answers where each is.
pub fn build(repository: &Path, names: &[&str]) -> Result<BTreeMap<String, PathBuf>> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let system = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let flags = r#"["-C", "target-feature=+crt-static", "-C", "strip=symbols"]"#;
    let mut command = Command::new(cargo);
    // With the system named, flags are for the programs alone: what runs while they are built can't be static.
    command.args(["build", "--release", "--locked", "--workspace", "--target", &system]);
    // Without what is for tests alone.
    command.args(["--no-default-features", "--features", "global-controller/etcd"]);
    command.args(["--config", &format!("target.{system}.rustflags={flags}")]);
    // Line tables would be stripped anyway.
    command.args(["--config", "profile.release.debug=false"]);
    command.args(names.iter().flat_map(|name| ["--bin", name]));
    command.args(["--message-format", "json-render-diagnostics"]);
    let output = command.current_dir(repository).stderr(Stdio::inherit()).output().context("failed to run cargo")?;
    if !output.status.success() {
        bail!("cargo failed to build {}", names.join(", "));
    }
    let messages = String::from_utf8_lossy(&output.stdout);
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let built = messages.filter_map(|message| {
        let (name, path) = (message["target"]["name"].as_str()?, message["executable"].as_str()?);
        Some((name.to_owned(), PathBuf::from(path)))
    });
    let programs: BTreeMap<String, PathBuf> = built.collect();
    if let Some(missing) = names.iter().find(|name| !programs.contains_key(**name)) {
        bail!("cargo built no program \"{missing}\"");
    }
    for path in programs.values() {
        let program = std::fs::read(path).with_context(|| format!("failed to read \"{}\"", path.display()))?;
        if program.windows(FAULTS.len()).any(|window| window == FAULTS) {
            bail!("\"{}\" can be made to die, which is for tests: build it without the feature faults", path.display());
        }
    }
    Ok(programs)
}
