//! The fixtures in `e2e/fixtures`: everything that a fleet had stored, as the binaries of an earlier commit wrote it.
//!
//! `e2e/fixtures/README.md` describes the files.

mod load;
mod lost_fields;

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use flate2::read::GzDecoder;
use serde_json::{Value, json};

pub use lost_fields::LostFields;

use crate::playground::Options;
use crate::{disk, repository};

/// The members of a fixture's fleet, in rollout order.
pub const MEMBERS: [&str; 2] = ["prod-us-east", "prod-us-west"];
/// The only controller replica of a fixture's fleet.
pub const CONTROLLER: &str = "controller-1";

/// The recording of one stored format.
#[derive(Clone, Debug)]
pub struct Fixture {
    /// The directory of the files.
    pub dir: PathBuf,
}

impl Fixture {
    /// Returns the fixture of a format. It may not be recorded yet.
    pub fn of_format(format: u32) -> Self {
        Self { dir: fixtures_dir().join(format!("format-{format}")) }
    }

    /// Returns the recorded fixtures, oldest first.
    pub fn all() -> Vec<Self> {
        (1..u32::MAX).map(Self::of_format).take_while(|fixture| fixture.dir.exists()).collect()
    }

    /// Returns the commit whose binaries wrote the fixture.
    pub fn commit(&self) -> Result<String> {
        Ok(disk::read(&self.dir.join("commit"))?.trim_end().to_owned())
    }

    /// Returns the objects of a cluster, which is `hub` or one of the [`MEMBERS`].
    pub fn objects(&self, cluster: &str) -> Result<Vec<Value>> {
        let text = std::io::read_to_string(self.open(&format!("{cluster}.json.gz"))?)?;
        serde_json::from_str(&text).with_context(|| format!("failed to parse the objects of {cluster}"))
    }

    /// Unpacks a data directory of the store, such as `store.tar.gz`, as `to`.
    pub fn unpack_store(&self, name: &str, to: &Path) -> Result<()> {
        tar::Archive::new(self.open(name)?).unpack(to).with_context(|| format!("failed to unpack {name}"))
    }

    /// Writes the store's backup to the file `to`.
    pub fn unpack_backup(&self, to: &Path) -> Result<()> {
        std::io::copy(&mut self.open("store.backup.gz")?, &mut File::create(to)?)?;
        Ok(())
    }

    fn open(&self, name: &str) -> Result<GzDecoder<File>> {
        let path = self.dir.join(name);
        File::open(&path).map(GzDecoder::new).with_context(|| format!("failed to open \"{}\"", path.display()))
    }
}

/// Returns the directory that has the fixtures, their checksums and the recorder's scripts.
pub fn fixtures_dir() -> PathBuf {
    repository().join("e2e/fixtures")
}

/// Returns the options of the fleet on which fixtures are recorded and loaded.
///
/// The agents have no webhook, because the `MemberCluster` objects would keep the addresses of the recording.
pub fn fleet_options(dir: &Path) -> Options {
    let rules = json!([
        {"apiGroups": [""], "resources": ["configmaps"]},
        {"apiGroups": ["apps"], "resources": ["deployments"]},
        {"apiGroups": ["batch"], "resources": ["jobs"]},
    ]);
    let options = Options::new(dir, 0, 1).named(&MEMBERS).without_webhook(&MEMBERS).with_prometheus();
    Options {
        analysis_jobs: json!({"enabled": true}),
        analysis_web: json!({"enabled": true}),
        ..options.with_manifests("shop", rules)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use sha2::{Digest as _, Sha256};

    use super::*;

    /// Lists the files below a directory.
    fn list_files(dir: &Path) -> Vec<PathBuf> {
        let entries = dir.read_dir().unwrap().map(|entry| entry.unwrap().path());
        entries.flat_map(|path| if path.is_dir() { list_files(&path) } else { vec![path] }).collect()
    }

    /// If this test fails, restore the file. A change to stored data needs a migration, not a new recording.
    #[test]
    fn fixtures_are_unchanged() {
        let describe = |file: PathBuf| {
            let checksum = hex::encode(Sha256::digest(std::fs::read(&file).unwrap()));
            format!("{checksum}  {}", file.strip_prefix(fixtures_dir()).unwrap().display())
        };
        let found: BTreeSet<String> =
            Fixture::all().iter().flat_map(|fixture| list_files(&fixture.dir)).map(describe).collect();
        let recorded = disk::read(&fixtures_dir().join("SHA256SUMS")).unwrap();
        assert_eq!(found, recorded.lines().map(str::to_owned).collect::<BTreeSet<_>>());
    }
}
