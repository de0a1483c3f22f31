//! Builds single-binary container images as archives for `docker load` and `crane push`.
//!
//! Each image has one layer with the binary and the public CA bundle. It has no shell, no packages and only a numeric
//! user.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tar::{Archive, Builder};
use webpki_root_certs::TLS_SERVER_ROOT_CERTS;

use crate::archive::{EXECUTABLE_MODE, READABLE_MODE, add_dir, add_file, sha256};

/// User and group of the process. Must match the charts.
const USER: &str = "65532:65532";
/// Path of the system CA bundle in the image.
pub const CA_BUNDLE_PATH: &str = "etc/ssl/certs/ca-certificates.crt";
/// Line width of PEM.
const PEM_LINE_WIDTH: usize = 64;
/// A fixed creation time, so that the same binary produces the same archive.
const CREATED: &str = "1970-01-01T00:00:00Z";
const LAYER: &str = "layer.tar";
const MANIFEST: &str = "manifest.json";

/// A CPU architecture that a release supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Architecture {
    /// 64-bit x86
    Amd64,
    /// 64-bit Arm
    Arm64,
}

impl Architecture {
    /// The architecture of this machine.
    pub const HOST: Self = if cfg!(target_arch = "aarch64") { Self::Arm64 } else { Self::Amd64 };

    /// Returns the name in OCI images and in the node label `kubernetes.io/arch`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Returns the name in Rust targets.
    pub fn rust_name(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }
}

/// The contents of an image to build.
#[derive(Clone, Copy, Debug)]
pub struct Image<'a> {
    /// The name of the image, and of the binary in its root directory.
    pub name: &'a str,
    /// The image's tag.
    pub tag: &'a str,
    /// The architecture of the binary.
    pub architecture: Architecture,
    /// The contents of the binary.
    pub binary: &'a [u8],
    /// Additional files, such as the libraries of a dynamically linked binary: paths without a leading slash, and
    /// contents.
    pub files: &'a [(String, Vec<u8>)],
}

impl Image<'_> {
    /// Writes the image archive.
    pub fn write(&self, to: &Path) -> Result<()> {
        let Self { name, tag, .. } = self;
        let layer = self.build_layer()?;
        let config = json!({
            "architecture": self.architecture.name(),
            "os": "linux",
            "created": CREATED,
            "config": {
                "User": USER,
                "Entrypoint": [format!("/{name}")],
                "WorkingDir": "/",
                "Env": ["PATH=/", format!("SSL_CERT_FILE=/{CA_BUNDLE_PATH}")],
                "Labels": {"org.opencontainers.image.title": name, "org.opencontainers.image.version": tag},
            },
            "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer))]},
            "history": [{"created": CREATED, "created_by": "make release"}],
        });
        let config = serde_json::to_vec(&config)?;
        let config_name = format!("{}.json", sha256(&config));
        let manifest = json!([{"Config": config_name, "RepoTags": [format!("{name}:{tag}")], "Layers": [LAYER]}]);
        let file = File::create(to).with_context(|| format!("failed to create \"{}\"", to.display()))?;
        let mut archive = Builder::new(file);
        add_file(&mut archive, &config_name, &config, READABLE_MODE)?;
        add_file(&mut archive, LAYER, &layer, READABLE_MODE)?;
        add_file(&mut archive, MANIFEST, &serde_json::to_vec(&manifest)?, READABLE_MODE)?;
        archive.finish().with_context(|| format!("failed to write \"{}\"", to.display()))
    }

    fn build_layer(&self) -> Result<Vec<u8>> {
        let mut files = vec![
            (CA_BUNDLE_PATH.to_owned(), ca_bundle().into_bytes(), READABLE_MODE),
            (self.name.to_owned(), self.binary.to_vec(), EXECUTABLE_MODE),
        ];
        files.extend(self.files.iter().map(|(path, content)| (path.clone(), content.clone(), EXECUTABLE_MODE)));
        files.sort();
        let mut layer = Builder::new(Vec::new());
        let mut dirs = Vec::new();
        for (path, content, mode) in &files {
            for (end, _) in path.match_indices('/') {
                if !dirs.contains(&&path[..end]) {
                    dirs.push(&path[..end]);
                    add_dir(&mut layer, &path[..end])?;
                }
            }
            add_file(&mut layer, path, content, *mode)?;
        }
        layer.into_inner().context("failed to finish a layer")
    }
}

/// Unpacks the files of an image into a directory.
pub fn unpack(archive: &Path, into: &Path) -> Result<()> {
    let context = || format!("failed to unpack \"{}\"", archive.display());
    let mut image_archive = Archive::new(File::open(archive).with_context(context)?);
    for entry in image_archive.entries().with_context(context)? {
        let mut entry = entry.with_context(context)?;
        if entry.path().with_context(context)?.as_os_str() == LAYER {
            let mut layer = Vec::new();
            entry.read_to_end(&mut layer).with_context(context)?;
            return Archive::new(layer.as_slice()).unpack(into).with_context(context);
        }
    }
    anyhow::bail!("no layer found in \"{}\"", archive.display())
}

/// Returns Mozilla's root CAs in PEM. They come from a crate, so that they are the same on every build machine.
fn ca_bundle() -> String {
    let pem = TLS_SERVER_ROOT_CERTS.iter().map(|certificate| {
        let text = STANDARD.encode(certificate);
        let lines: Vec<&str> =
            (0..text.len()).step_by(PEM_LINE_WIDTH).map(|at| &text[at..text.len().min(at + PEM_LINE_WIDTH)]).collect();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    });
    pem.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_is_reproducible_and_unpacks_to_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let files = [("lib/libc.so".to_owned(), b"c".to_vec())];
        let image =
            Image { name: "agent", tag: "1", architecture: Architecture::Arm64, binary: b"binary", files: &files };
        let [first, second] = ["a", "b"].map(|name| dir.path().join(name));
        image.write(&first).unwrap();
        image.write(&second).unwrap();
        assert_eq!(std::fs::read(&first).unwrap(), std::fs::read(&second).unwrap());
        let root = dir.path().join("root");
        unpack(&first, &root).unwrap();
        assert_eq!(std::fs::read(root.join("agent")).unwrap(), b"binary");
        assert_eq!(std::fs::read(root.join("lib/libc.so")).unwrap(), b"c");
        let ca_bundle = std::fs::read_to_string(root.join(CA_BUNDLE_PATH)).unwrap();
        assert!(ca_bundle.matches("BEGIN CERTIFICATE").count() > 100);
        assert!(ca_bundle.lines().all(|line| line.len() <= PEM_LINE_WIDTH));
    }
}
