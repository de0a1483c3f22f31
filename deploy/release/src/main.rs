//! `release images` makes the images, `release all` everything that a release has.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};
use flate2::{Compression, GzBuilder};
use release::archive::{READABLE, add_file, sha256};
use release::bill::bill;
use release::image::{Image, architecture};
use release::programs::build;
use tar::Builder;

/// The release: what the workspace's own version is.
const VERSION: &str = env!("CARGO_PKG_VERSION");
const CONTROLLER: &str = "global-controller";
const AGENT: &str = "cluster-agent";
const PLUGIN: &str = "kubectl-clusterrollout";
const CHARTS: [&str; 2] = ["rollout-hub", "rollout-member"];
/// The resource definitions of the hub.
const DEFINITIONS: [&str; 3] = ["clusterscoperollouts", "memberclusters", "rolloutactions"];

/// Makes images and the files of a release, without a container engine.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Writes one archive for each image, as docker load and crane push take it
    Images {
        /// Folder for them
        to: PathBuf,
    },
    /// Checks where the crates come from that we depend on, their licences, and that none is banned
    Dependencies,
    /// Writes all files of a release
    All {
        /// Folder for them
        to: PathBuf,
    },
}

fn main() -> Result<()> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    match Arguments::parse().command {
        Command::Images { to } => images(&build(&repository, &[CONTROLLER, AGENT])?, &to),
        Command::Dependencies => {
            println!("{} crates: sources, licences and bans are in order", release::dependencies::check(&repository)?);
            Ok(())
        }
        Command::All { to } => all(&repository, &to),
    }
}

fn images(programs: &BTreeMap<String, PathBuf>, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| format!("failed to create \"{}\"", to.display()))?;
    for name in [CONTROLLER, AGENT] {
        let program = read(&programs[name])?;
        let file = to.join(format!("{name}-{VERSION}-linux-{}.tar", architecture()));
        Image { name, tag: VERSION, program: &program, files: &[] }.write(&file)?;
        let mebibytes = fs::metadata(&file).map_or(0, |file| file.len()) >> 20;
        println!("{} ({mebibytes} MiB)", file.display());
    }
    Ok(())
}

fn all(repository: &Path, to: &Path) -> Result<()> {
    let programs = build(repository, &[CONTROLLER, AGENT, PLUGIN])?;
    images(&programs, to)?;
    let write = |name: &str, content: &[u8]| -> Result<()> {
        let file = to.join(name);
        fs::write(&file, content).with_context(|| format!("failed to write \"{}\"", file.display()))?;
        println!("{}", file.display());
        Ok(())
    };
    let plugin = to.join(format!("{PLUGIN}-linux-{}", architecture()));
    // With its mode, so that it can be put on the PATH as it is.
    fs::copy(&programs[PLUGIN], &plugin).with_context(|| format!("failed to write \"{}\"", plugin.display()))?;
    println!("{}", plugin.display());
    for chart in CHARTS {
        write(&format!("{chart}-{VERSION}.tgz"), &package(&repository.join("deploy/charts"), chart)?)?;
    }
    for file in ["hub/install", "hub/uninstall", "member/install"] {
        let content = read(&repository.join("deploy").join(file).with_extension("yaml"))?;
        write(&format!("{}.yaml", file.replace('/', "-")), &content)?;
    }
    let mut definitions = Vec::new();
    for name in DEFINITIONS {
        definitions.extend(b"---\n");
        definitions.extend(read(&repository.join("deploy/crds").join(name).with_extension("yaml"))?);
    }
    write("hub-crds.yaml", &definitions)?;
    write("member-crds.yaml", &read(&repository.join("deploy/crds/rolloutassignments.yaml"))?)?;
    write("sbom.cdx.json", &serde_json::to_vec_pretty(&bill(repository, VERSION, &[CONTROLLER, AGENT, PLUGIN])?)?)?;
    write("SHA256SUMS", sums(to)?.as_bytes())?;
    println!(
        "\nTo publish it: crane push IMAGE.tar REGISTRY/NAME:{VERSION} for both images, helm push CHART.tgz oci://REGISTRY, and \
         cosign sign REGISTRY/NAME@DIGEST and cosign sign-blob SHA256SUMS with your own key."
    );
    Ok(())
}

/// A chart as `helm install` takes it.
fn package(charts: &Path, chart: &str) -> Result<Vec<u8>> {
    let mut archive = Builder::new(GzBuilder::new().mtime(0).write(Vec::new(), Compression::best()));
    let mut folders = vec![chart.to_owned()];
    while let Some(folder) = folders.pop() {
        let entries = fs::read_dir(charts.join(&folder)).with_context(|| format!("failed to list \"{folder}\""))?;
        let mut names: Vec<String> = Vec::new();
        for entry in entries {
            names.push(format!("{folder}/{}", entry?.file_name().to_string_lossy()));
        }
        names.sort();
        for name in names {
            let path = charts.join(&name);
            if path.is_dir() { folders.push(name) } else { add_file(&mut archive, &name, &read(&path)?, READABLE)? }
        }
    }
    Ok(archive.into_inner()?.finish()?)
}

/// Lines as `sha256sum --check` reads them.
fn sums(folder: &Path) -> Result<String> {
    let mut names: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(folder)? {
        names.push(entry?.path());
    }
    names.sort();
    let mut lines = String::new();
    for path in names {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name != "SHA256SUMS" {
            writeln!(lines, "{}  {name}", sha256(&read(&path)?))?;
        }
    }
    Ok(lines)
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("failed to read \"{}\"", path.display()))
}
