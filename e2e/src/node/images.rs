//! Images of our own programs for nodes: as `make images` has made them, or else of what was just compiled.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use release::image::Image;

use super::Images;
use crate::playground::OwnPrograms;
use crate::progress::Progress;

/// The registry in which the charts look for images unless a value says otherwise.
const REGISTRY: &str = "registry.example.com";
/// Variable with a folder of images that `make images` has made.
const MADE: &str = "IMAGES";
const TAG: &str = env!("CARGO_PKG_VERSION");

/// The images of controller and agent, by the names that the charts have. Those that are made here lie below `dir`.
pub async fn ours(dir: &Path) -> Result<Images> {
    let programs = OwnPrograms::ensure(dir, &Progress::stderr()).await?;
    let mut images = BTreeMap::new();
    for (name, program) in [("global-controller", &programs.controller), ("cluster-agent", &programs.agent)] {
        let archive = match std::env::var_os(MADE) {
            Some(folder) => made(Path::new(&folder), name)?,
            None => make(dir, name, program)?,
        };
        images.insert(format!("{REGISTRY}/{name}:{TAG}"), archive);
    }
    Ok(images)
}

fn made(folder: &Path, name: &str) -> Result<PathBuf> {
    let entries = std::fs::read_dir(folder).with_context(|| format!("failed to list \"{}\"", folder.display()))?;
    let mut files = entries.filter_map(|entry| Some(entry.ok()?.path()));
    let is_it = |path: &PathBuf| {
        let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        file.starts_with(name) && path.extension().is_some_and(|end| end == "tar")
    };
    files.find(is_it).with_context(|| format!("there is no image of {name} in \"{}\"", folder.display()))
}

/// An image of a program as it was compiled for tests. It isn't static, so its libraries come along.
fn make(dir: &Path, name: &str, program: &Path) -> Result<PathBuf> {
    let (archive, stripped) = (dir.join(format!("{name}.tar")), dir.join(name));
    // Notes for debuggers are most of it.
    run(Command::new("strip").arg("-o").arg(&stripped).arg(program))?;
    let listed = run(Command::new("ldd").arg(program))?;
    let libraries = listed.split_whitespace().filter(|word| word.starts_with('/'));
    let mut files = Vec::new();
    for library in libraries {
        let content = std::fs::read(library).with_context(|| format!("failed to read \"{library}\""))?;
        files.push((library.trim_start_matches('/').to_owned(), content));
    }
    let program = std::fs::read(&stripped).context("failed to read a program")?;
    Image { name, tag: TAG, program: &program, files: &files }.write(&archive)?;
    Ok(archive)
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("failed to run {command:?}"))?;
    if !output.status.success() {
        bail!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
