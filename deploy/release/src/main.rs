//! The release tool. `release images` builds the images, and `release all` builds every release artifact.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};
use flate2::{Compression, GzBuilder};
use release::archive::{READABLE_MODE, add_file, sha256};
use release::binaries::build;
use release::image::{Image, architecture};
use release::sbom::generate_sbom;
use tar::Builder;

/// The release version, which is the workspace version.
const VERSION: &str = env!("CARGO_PKG_VERSION");
const CONTROLLER: &str = "global-controller";
const AGENT: &str = "cluster-agent";
const PLUGIN: &str = "kubectl-clusterrollout";
const CHARTS: [&str; 2] = ["rollout-hub", "rollout-member"];
/// The hub's CRDs.
const HUB_CRDS: [&str; 6] = [
    "clusterscoperollouts",
    "memberclusters",
    "rolloutactions",
    "rolloutanalysistemplates",
    "rolloutpolicies",
    "rolloutstrategies",
];

/// Build release images and artifacts without a container engine.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Write one archive per image, for docker load or crane push
    Images {
        /// Output directory
        to: PathBuf,
    },
    /// Check the sources, licenses and bans of all dependencies
    Dependencies,
    /// Check that sibling modules do not import each other in a cycle
    Modules,
    /// Write all release artifacts
    All {
        /// Output directory
        to: PathBuf,
    },
}

fn main() -> Result<()> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    match Arguments::parse().command {
        Command::Images { to } => write_images(&build(&repository, &[CONTROLLER, AGENT])?, &to),
        Command::Dependencies => {
            println!(
                "{} crates checked: sources, licenses and bans are OK",
                release::dependencies::check(&repository)?
            );
            Ok(())
        }
        Command::Modules => {
            println!("{} modules checked: no import cycles", release::modules::check(&repository)?);
            Ok(())
        }
        Command::All { to } => write_release(&repository, &to),
    }
}

fn write_images(binaries: &BTreeMap<String, PathBuf>, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| format!("failed to create \"{}\"", to.display()))?;
    for name in [CONTROLLER, AGENT] {
        let binary = read_file(&binaries[name])?;
        let file = to.join(format!("{name}-{VERSION}-linux-{}.tar", architecture()));
        Image { name, tag: VERSION, binary: &binary, files: &[] }.write(&file)?;
        let mebibytes = fs::metadata(&file).map_or(0, |file| file.len()) >> 20;
        println!("{} ({mebibytes} MiB)", file.display());
    }
    Ok(())
}

fn write_release(repository: &Path, to: &Path) -> Result<()> {
    let binaries = build(repository, &[CONTROLLER, AGENT, PLUGIN])?;
    write_images(&binaries, to)?;
    let write = |name: &str, content: &[u8]| -> Result<()> {
        let file = to.join(name);
        fs::write(&file, content).with_context(|| format!("failed to write \"{}\"", file.display()))?;
        println!("{}", file.display());
        Ok(())
    };
    let plugin = to.join(format!("{PLUGIN}-linux-{}", architecture()));
    // Copy the file to preserve its executable mode.
    fs::copy(&binaries[PLUGIN], &plugin).with_context(|| format!("failed to write \"{}\"", plugin.display()))?;
    println!("{}", plugin.display());
    for chart in CHARTS {
        write(&format!("{chart}-{VERSION}.tgz"), &package_chart(&repository.join("deploy/charts"), chart)?)?;
    }
    for file in ["hub/install", "hub/uninstall", "member/install"] {
        let content = read_file(&repository.join("deploy").join(file).with_extension("yaml"))?;
        write(&format!("{}.yaml", file.replace('/', "-")), &content)?;
    }
    let mut hub_crds = Vec::new();
    for name in HUB_CRDS {
        hub_crds.extend(b"---\n");
        hub_crds.extend(read_file(&repository.join("deploy/crds").join(name).with_extension("yaml"))?);
    }
    write("hub-crds.yaml", &hub_crds)?;
    write("member-crds.yaml", &read_file(&repository.join("deploy/crds/rolloutassignments.yaml"))?)?;
    write(
        "sbom.cdx.json",
        &serde_json::to_vec_pretty(&generate_sbom(repository, VERSION, &[CONTROLLER, AGENT, PLUGIN])?)?,
    )?;
    write("SHA256SUMS", checksums(to)?.as_bytes())?;
    println!(
        "\nTo publish: run crane push IMAGE.tar REGISTRY/NAME:{VERSION} for both images and helm push CHART.tgz oci://REGISTRY. \
        Then sign with your own key: cosign sign REGISTRY/NAME@DIGEST and cosign sign-blob SHA256SUMS."
    );
    Ok(())
}

/// Packages a chart in the format that `helm install` accepts.
fn package_chart(charts: &Path, chart: &str) -> Result<Vec<u8>> {
    let mut archive = Builder::new(GzBuilder::new().mtime(0).write(Vec::new(), Compression::best()));
    let mut dirs = vec![chart.to_owned()];
    while let Some(dir) = dirs.pop() {
        let entries = fs::read_dir(charts.join(&dir)).with_context(|| format!("failed to list \"{dir}\""))?;
        let mut names: Vec<String> = Vec::new();
        for entry in entries {
            names.push(format!("{dir}/{}", entry?.file_name().to_string_lossy()));
        }
        names.sort();
        for name in names {
            let path = charts.join(&name);
            if path.is_dir() {
                dirs.push(name);
            } else {
                add_file(&mut archive, &name, &read_file(&path)?, READABLE_MODE)?;
            }
        }
    }
    Ok(archive.into_inner()?.finish()?)
}

/// Returns checksums of the files in `dir`, in the format of `sha256sum --check`.
fn checksums(dir: &Path) -> Result<String> {
    let mut names: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.push(entry?.path());
    }
    names.sort();
    let mut lines = String::new();
    for path in names {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name != "SHA256SUMS" {
            writeln!(lines, "{}  {name}", sha256(&read_file(&path)?))?;
        }
    }
    Ok(lines)
}

fn read_file(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("failed to read \"{}\"", path.display()))
}
