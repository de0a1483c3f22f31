//! Images of one program each: one layer with the program and the certificates of public authorities. No shell, no
//! package, no user but a number. `docker load` and `crane push` take the archive.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tar::{Archive, Builder};
use webpki_root_certs::TLS_SERVER_ROOT_CERTS;

use crate::archive::{EXECUTABLE, READABLE, add_file, add_folder, sha256};

/// User and group of the process, as the charts name them.
const USER: &str = "65532:65532";
/// The file in which programs look for authorities.
pub const AUTHORITIES: &str = "etc/ssl/certs/ca-certificates.crt";
/// Columns of PEM.
const COLUMNS: usize = 64;
/// The time of making is left out: the same program gives the same archive.
const CREATED: &str = "1970-01-01T00:00:00Z";
const LAYER: &str = "layer.tar";
const MANIFEST: &str = "manifest.json";

/// An image that is to be made.
#[derive(Clone, Copy, Debug)]
pub struct Image<'a> {
    /// The image's name, and that of the program in its root folder.
    pub name: &'a str,
    /// The image's tag.
    pub tag: &'a str,
    /// The program.
    pub program: &'a [u8],
    /// Further files, such as the libraries of a program that isn't static: paths without the first slash, and contents.
    pub files: &'a [(String, Vec<u8>)],
}

impl Image<'_> {
    /// Writes the archive.
    pub fn write(&self, to: &Path) -> Result<()> {
        let Self { name, tag, .. } = self;
        let layer = self.layer()?;
        let config = json!({
            "architecture": architecture(),
            "os": "linux",
            "created": CREATED,
            "config": {
                "User": USER,
                "Entrypoint": [format!("/{name}")],
                "WorkingDir": "/",
                "Env": ["PATH=/", format!("SSL_CERT_FILE=/{AUTHORITIES}")],
                "Labels": {"org.opencontainers.image.title": name, "org.opencontainers.image.version": tag},
            },
            "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer))]},
            "history": [{"created": CREATED, "created_by": "make images"}],
        });
        let config = serde_json::to_vec(&config)?;
        let config_name = format!("{}.json", sha256(&config));
        let manifest = json!([{"Config": config_name, "RepoTags": [format!("{name}:{tag}")], "Layers": [LAYER]}]);
        let file = File::create(to).with_context(|| format!("failed to create \"{}\"", to.display()))?;
        let mut archive = Builder::new(file);
        add_file(&mut archive, &config_name, &config, READABLE)?;
        add_file(&mut archive, LAYER, &layer, READABLE)?;
        add_file(&mut archive, MANIFEST, &serde_json::to_vec(&manifest)?, READABLE)?;
        archive.finish().with_context(|| format!("failed to write \"{}\"", to.display()))
    }

    fn layer(&self) -> Result<Vec<u8>> {
        let mut files = vec![
            (AUTHORITIES.to_owned(), authorities().into_bytes(), READABLE),
            (self.name.to_owned(), self.program.to_vec(), EXECUTABLE),
        ];
        files.extend(self.files.iter().map(|(path, content)| (path.clone(), content.clone(), EXECUTABLE)));
        files.sort();
        let mut layer = Builder::new(Vec::new());
        let mut folders = Vec::new();
        for (path, content, mode) in &files {
            for (end, _) in path.match_indices('/') {
                if !folders.contains(&&path[..end]) {
                    folders.push(&path[..end]);
                    add_folder(&mut layer, &path[..end])?;
                }
            }
            add_file(&mut layer, path, content, *mode)?;
        }
        layer.into_inner().context("failed to finish a layer")
    }
}

/// Unpacks the files of an image into a folder.
pub fn unpack(archive: &Path, into: &Path) -> Result<()> {
    let say = || format!("failed to unpack \"{}\"", archive.display());
    let mut all = Archive::new(File::open(archive).with_context(say)?);
    for entry in all.entries().with_context(say)? {
        let mut entry = entry.with_context(say)?;
        if entry.path().with_context(say)?.as_os_str() == LAYER {
            let mut layer = Vec::new();
            entry.read_to_end(&mut layer).with_context(say)?;
            return Archive::new(layer.as_slice()).unpack(into).with_context(say);
        }
    }
    anyhow::bail!("there is no layer in \"{}\"", archive.display())
}

/// The name that images have for the processor of this machine.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The authorities that Mozilla trusts, in PEM. They come from a crate, so that each machine has the same.
fn authorities() -> String {
    let pem = TLS_SERVER_ROOT_CERTS.iter().map(|certificate| {
        let text = STANDARD.encode(certificate);
        let lines: Vec<&str> =
            (0..text.len()).step_by(COLUMNS).map(|at| &text[at..text.len().min(at + COLUMNS)]).collect();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    });
    pem.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_has_the_same_bytes_each_time_and_gives_back_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let files = [("lib/libc.so".to_owned(), b"c".to_vec())];
        let image = Image { name: "agent", tag: "1", program: b"program", files: &files };
        let [first, second] = ["a", "b"].map(|name| folder.path().join(name));
        image.write(&first).unwrap();
        image.write(&second).unwrap();
        assert_eq!(std::fs::read(&first).unwrap(), std::fs::read(&second).unwrap());
        let root = folder.path().join("root");
        unpack(&first, &root).unwrap();
        assert_eq!(std::fs::read(root.join("agent")).unwrap(), b"program");
        assert_eq!(std::fs::read(root.join("lib/libc.so")).unwrap(), b"c");
        let authorities = std::fs::read_to_string(root.join(AUTHORITIES)).unwrap();
        assert!(authorities.matches("BEGIN CERTIFICATE").count() > 100);
        assert!(authorities.lines().all(|line| line.len() <= COLUMNS));
    }
}
