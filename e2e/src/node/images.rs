//! Images of our own programs for nodes: as `make images` has made them, or else of what was just compiled.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use release::image::Image;

use super::Images;
use crate::programs::OwnPrograms;

/// The registry in which the charts look for images unless a value says otherwise.
const REGISTRY: &str = "registry.example.com";
/// Variable with a folder of images that `make images` has made.
const MADE: &str = "IMAGES";
const TAG: &str = env!("CARGO_PKG_VERSION");

/// The tag of a release that differs from the present one by its name alone, to try an upgrade.
pub const NEXT_TAG: &str = "next";

/// The images of controller and agent, by the names that the charts have, and with [`NEXT_TAG`].
pub(super) async fn of(programs: &OwnPrograms) -> Result<Images> {
    let mut images = BTreeMap::new();
    for (name, program) in [("global-controller", &programs.controller), ("cluster-agent", &programs.agent)] {
        let program = program.clone();
        let folder = tokio::task::spawn_blocking(move || unpacked(name, &program)).await?;
        let folder = folder.with_context(|| format!("failed to make the image of {name}"))?;
        images.extend([TAG, NEXT_TAG].map(|tag| (format!("{REGISTRY}/{name}:{tag}"), folder.clone())));
    }
    Ok(images)
}

/// The folder with the files of an image. It lies beside the program, and is made again when its source has changed.
fn unpacked(name: &str, program: &Path) -> Result<PathBuf> {
    let archive = std::env::var_os(MADE).map(|folder| made(Path::new(&folder), name)).transpose()?;
    let source = archive.as_deref().unwrap_or(program);
    let stamp = format!("{} {:?}", source.display(), fs::metadata(source)?.modified()?);
    let all = std::path::absolute(program)?.with_file_name("images");
    let (folder, stamp_file) = (all.join(name), all.join(format!("{name}.source")));
    fs::create_dir_all(&all)?;
    let turn = File::create(all.join("lock"))?;
    turn.lock()?;
    if !fs::read_to_string(&stamp_file).is_ok_and(|there| there == stamp) {
        let scratch = tempfile::tempdir_in(&all)?;
        let archive = archive.map_or_else(|| make(scratch.path(), name, program), Ok)?;
        fs::write(&stamp_file, "")?;
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        release::image::unpack(&archive, &folder)?;
        fs::write(stamp_file, stamp)?;
    }
    Ok(folder)
}

fn made(folder: &Path, name: &str) -> Result<PathBuf> {
    let entries = fs::read_dir(folder).with_context(|| format!("failed to list \"{}\"", folder.display()))?;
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
    // Notes for debuggers are a third of it. The names of functions stay, for backtraces.
    run(Command::new("strip").args(["--strip-debug", "-o"]).arg(&stripped).arg(program))?;
    let listed = run(Command::new("ldd").arg(program))?;
    let libraries = listed.split_whitespace().filter(|word| word.starts_with('/'));
    let mut files = Vec::new();
    for library in libraries {
        let content = fs::read(library).with_context(|| format!("failed to read \"{library}\""))?;
        files.push((library.trim_start_matches('/').to_owned(), content));
    }
    let program = fs::read(&stripped).context("failed to read a program")?;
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
