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
    let mut command = Command::new(cargo);
    // With the system named, flags are for the programs alone: what runs while they are built can't be static.
    command.args(["build", "--release", "--locked", "--workspace", "--target", &system]);
    // Without what is for tests alone.
    command.args(["--no-default-features", "--features", "global-controller/etcd"]);
    // This variable wins over all other flags that the caller has set.
    command.env("CARGO_ENCODED_RUSTFLAGS", flags(repository)?.join("\x1f"));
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

/// The compiler's flags. Messages of panics name sources, and must do so in the same words on every machine.
fn flags(repository: &Path) -> Result<Vec<String>> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let cargo_home = variable("CARGO_HOME").or_else(|| Some(variable("HOME")?.join(".cargo")));
    let repository = repository.canonicalize().context("failed to find the repository")?;
    let target = repository.join(variable("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()));
    let mut flags = vec!["-Ctarget-feature=+crt-static".to_owned(), "-Cstrip=symbols".to_owned()];
    // Each registry has a folder that is named after its host.
    let registries = std::fs::read_dir(cargo_home.unwrap_or_default().join("registry/src")).into_iter().flatten();
    let registries = registries.filter_map(|entry| Some((entry.ok()?.path(), "crates")));
    for (path, name) in registries.chain([(target, "target")]) {
        flags.push(format!("--remap-path-prefix={}={name}", path.display()));
    }
    Ok(flags)
}
