//! The image registry: builds, and the tags that point to them.

use std::collections::BTreeMap;

pub const REPOSITORY: &str = "registry.example/web";

/// A build of the application. The tag `v3` always names the build 3, and the build 0 stands for all other images.
pub type Build = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quality {
    Good,
    /// The pods never become ready.
    Broken,
    /// The pods never become ready on the second member.
    BrokenOnSecond,
}

#[derive(Clone)]
pub struct Registry {
    builds: Vec<Quality>,
    tags: BTreeMap<String, Build>,
}

impl Default for Registry {
    /// Returns a registry with the build 1 as `v1` and `latest`.
    fn default() -> Self {
        let mut registry = Self { builds: vec![Quality::Good], tags: BTreeMap::new() };
        registry.push(Quality::Good);
        registry.move_latest();
        registry
    }
}

impl Registry {
    /// Adds a build, and returns its tag.
    pub fn push(&mut self, quality: Quality) -> String {
        let tag = format!("v{}", self.builds.len());
        self.tags.insert(tag.clone(), self.builds.len());
        self.builds.push(quality);
        tag
    }

    /// Points `latest` to the newest build.
    pub fn move_latest(&mut self) {
        self.tags.insert("latest".to_owned(), self.newest());
    }

    pub fn newest(&self) -> Build {
        self.builds.len() - 1
    }

    /// Makes every build of the application but the newest unable to start.
    pub fn break_old_builds(&mut self) {
        let newest = self.newest();
        self.builds[1..newest].fill(Quality::Broken);
    }

    /// Returns the build that a pull of the image yields now.
    pub fn pull(&self, image: &str) -> Build {
        let Some(reference) = image.strip_prefix(REPOSITORY) else { return 0 };
        match reference.split_once("@sha256:") {
            Some((_, digest)) => Build::from_str_radix(digest, 16).unwrap(),
            None => self.tags[reference.trim_start_matches(':')],
        }
    }

    pub fn starts_on(&self, build: Build, member: usize) -> bool {
        match self.builds[build] {
            Quality::Good => true,
            Quality::Broken => false,
            Quality::BrokenOnSecond => member == 0,
        }
    }
}

/// Returns the `imageID` that a kubelet reports.
pub fn image_id(image: &str, build: Build) -> String {
    format!("{}@sha256:{build:064x}", image.split([':', '@']).next().unwrap())
}
