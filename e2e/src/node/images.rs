//! Provides the ClusterRollout images to the pod runner, from `make release` output or from freshly compiled binaries.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use release::image::{Architecture, Image};
use tokio::task::spawn_blocking;

use super::Images;
use crate::binaries::ProductBinaries;

/// The charts' default image registry.
const REGISTRY: &str = "registry.example.com";
/// Environment variable naming a directory of images built by `make release`.
const IMAGES_ENV: &str = "IMAGES";
const TAG: &str = env!("CARGO_PKG_VERSION");

/// A second tag for the same images, used to test upgrades.
pub const NEXT_TAG: &str = "next";

/// Returns the controller and agent images under the names the charts use, and under [`NEXT_TAG`].
pub(super) async fn prepare(binaries: &ProductBinaries) -> Result<Images> {
    let mut images = BTreeMap::new();
    let sources = [("global-controller", binaries.controller.clone()), ("cluster-agent", binaries.agent.clone())];
    let tasks = sources.map(|(name, binary)| (name, spawn_blocking(move || ensure_unpacked(name, &binary))));
    for (name, task) in tasks {
        let image_dir = task.await?.with_context(|| format!("failed to build image {name}"))?;
        images.extend([TAG, NEXT_TAG].map(|tag| (format!("{REGISTRY}/{name}:{tag}"), image_dir.clone())));
    }
    Ok(images)
}

/// Returns the images of other binaries, such as those of an earlier commit, with the given tag.
pub async fn with_tag(binaries: &ProductBinaries, tag: &str) -> Result<Images> {
    let retag = |(name, dir): (String, PathBuf)| Some((format!("{}:{tag}", name.rsplit_once(':')?.0), dir));
    Ok(prepare(binaries).await?.into_iter().filter_map(retag).collect())
}

/// Returns the directory of an unpacked image. It is cached next to the binary and recreated when its source changes.
fn ensure_unpacked(name: &str, binary: &Path) -> Result<PathBuf> {
    let file_name = format!("{name}-{TAG}-linux-{}.tar", Architecture::HOST.name());
    let archive = std::env::var_os(IMAGES_ENV).map(|image_dir| Path::new(&image_dir).join(file_name));
    let source = archive.as_deref().unwrap_or(binary);
    let metadata = fs::metadata(source).with_context(|| format!("failed to read \"{}\"", source.display()))?;
    let stamp = format!("{} {:?}", source.display(), metadata.modified()?);
    let cache_dir = std::path::absolute(binary)?.with_file_name("images");
    let (image_dir, stamp_file) = (cache_dir.join(name), cache_dir.join(format!("{name}.source")));
    fs::create_dir_all(&cache_dir)?;
    let lock = File::create(cache_dir.join(format!("{name}.lock")))?;
    lock.lock()?;
    if !fs::read_to_string(&stamp_file).is_ok_and(|existing| existing == stamp) {
        let scratch = tempfile::tempdir_in(&cache_dir)?;
        let archive = archive.map_or_else(|| build_archive(scratch.path(), name, binary), Ok)?;
        fs::write(&stamp_file, "")?;
        if image_dir.exists() {
            fs::remove_dir_all(&image_dir)?;
        }
        release::image::unpack(&archive, &image_dir)?;
        fs::write(stamp_file, stamp)?;
    }
    Ok(image_dir)
}

/// Builds an image from a test binary. The binary is dynamically linked, so its libraries are included.
fn build_archive(dir: &Path, name: &str, binary: &Path) -> Result<PathBuf> {
    let (archive, stripped) = (dir.join(format!("{name}.tar")), dir.join(name));
    // Debug info is a third of the size. Symbols are kept for backtraces.
    run_command(Command::new("strip").args(["--strip-debug", "-o"]).arg(&stripped).arg(binary))?;
    let ldd_output = run_command(Command::new("ldd").arg(binary))?;
    let libraries = ldd_output.split_whitespace().filter(|word| word.starts_with('/'));
    let mut files = Vec::new();
    for library in libraries {
        let content = fs::read(library).with_context(|| format!("failed to read \"{library}\""))?;
        files.push((library.trim_start_matches('/').to_owned(), content));
    }
    let binary = fs::read(&stripped).context("failed to read the stripped binary")?;
    Image { name, tag: TAG, architecture: Architecture::HOST, binary: &binary, files: &files }.write(&archive)?;
    Ok(archive)
}

fn run_command(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("failed to run {command:?}"))?;
    if !output.status.success() {
        bail!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
