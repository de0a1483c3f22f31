//! Builds the release binaries, statically linked and stripped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use crate::image::Architecture;

/// The environment variable that enables fault injection. A binary that contains this string was built with test hooks.
const FAULT_INJECTION_MARKER: &[u8] = b"CLUSTERROLLOUT_FAULT_FILE";

/// Builds the named workspace binaries in one cargo invocation and returns their paths.
pub fn build(repository: &Path, names: &[&str], architecture: Architecture) -> Result<BTreeMap<String, PathBuf>> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let cpu = architecture.rust_name();
    let target = format!("{cpu}-unknown-linux-gnu");
    let mut command = Command::new(cargo);
    // With an explicit target, the flags do not apply to build scripts and proc macros, which cannot be static.
    command.args(["build", "--release", "--locked", "--workspace", "--target", &target]);
    // Exclude test-only features.
    command.args(["--no-default-features", "--features", "global-controller/etcd"]);
    // This variable overrides any other rustflags that the caller has set.
    command.env("CARGO_ENCODED_RUSTFLAGS", rustflags(repository)?.join("\x1f"));
    // Debug info would be stripped anyway.
    command.args(["--config", "profile.release.debug=false"]);
    if architecture != Architecture::HOST {
        // The cc crate uses the same cross-compiler for C code.
        command.args(["--config", &format!("target.{target}.linker='{cpu}-linux-gnu-gcc'")]);
    }
    command.args(names.iter().flat_map(|name| ["--bin", name]));
    command.args(["--message-format", "json-render-diagnostics"]);
    let output = command.current_dir(repository).stderr(Stdio::inherit()).output().context("failed to run cargo")?;
    if !output.status.success() {
        bail!("cargo failed to build {} for {target}", names.join(", "));
    }
    let messages = String::from_utf8_lossy(&output.stdout);
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let executables = messages.filter_map(|message| {
        let (name, path) = (message["target"]["name"].as_str()?, message["executable"].as_str()?);
        Some((name.to_owned(), PathBuf::from(path)))
    });
    let binaries: BTreeMap<String, PathBuf> = executables.collect();
    if let Some(missing) = names.iter().find(|name| !binaries.contains_key(**name)) {
        bail!("cargo did not build binary \"{missing}\"");
    }
    for path in binaries.values() {
        let binary = std::fs::read(path).with_context(|| format!("failed to read \"{}\"", path.display()))?;
        if binary.windows(FAULT_INJECTION_MARKER.len()).any(|window| window == FAULT_INJECTION_MARKER) {
            bail!("\"{}\" contains test-only fault injection; build it without the faults feature", path.display());
        }
    }
    Ok(binaries)
}

/// Returns the rustc flags. Panic messages contain source paths, which are remapped to be the same on every machine.
fn rustflags(repository: &Path) -> Result<Vec<String>> {
    let env_path = |name| std::env::var_os(name).map(PathBuf::from);
    let cargo_home = env_path("CARGO_HOME").or_else(|| Some(env_path("HOME")?.join(".cargo")));
    let repository = repository.canonicalize().context("failed to find the repository")?;
    let target = repository.join(env_path("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()));
    let mut flags = vec!["-Ctarget-feature=+crt-static".to_owned(), "-Cstrip=symbols".to_owned()];
    // Cargo unpacks crates into a directory that is named after the registry's host, which can differ between machines.
    let registries = std::fs::read_dir(cargo_home.unwrap_or_default().join("registry/src")).into_iter().flatten();
    let registries = registries.filter_map(|entry| Some((entry.ok()?.path(), "crates")));
    for (path, name) in registries.chain([(target, "target")]) {
        flags.push(format!("--remap-path-prefix={}={name}", path.display()));
    }
    Ok(flags)
}
