//! Programs compiled from the Go modules in `e2e/tools`.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

use super::cache::Place;
use super::{Origin, Program, Registry, run_build};
use crate::disk;
use crate::process::{Launch, find_on_path, tail};
use crate::progress::{Progress, human};

/// Packages that run little and are large: compiled without inlining, which halves their time.
const LARGE: [&str; 10] = [
    "helm.sh/...",
    "k8s.io/api/...",
    "k8s.io/apiextensions-apiserver/...",
    "k8s.io/apiserver/pkg/admission/...",
    "k8s.io/apiserver/pkg/server/...",
    "k8s.io/client-go/...",
    "k8s.io/kube-aggregator/...",
    "k8s.io/kubectl/...",
    "k8s.io/kubernetes/...",
    "sigs.k8s.io/kwok/...",
];
/// Variables that keep the compiler from collecting garbage before it has this much memory, which saves a third of a
/// package's time.
const MEMORY: [(&str, &str); 2] = [("GOGC", "off"), ("GOMEMLIMIT", "1500MiB")];

/// Compiles the programs into a folder.
pub(super) async fn build(place: &Place, into: &Path, progress: &Progress) -> Result<()> {
    let names = place.names();
    let Some(go) = find_on_path("go") else {
        bail!(
            "Go is needed to build {names} and is not on the PATH: install it from https://go.dev/dl, or set \
             KUBEBUILDER_ASSETS to a folder that has the programs"
        );
    };
    let command = |arguments: &[&str]| {
        let launch = Launch::new(&go).args(arguments).env("CGO_ENABLED", "0").env("GOWORK", "off").dir(&place.source);
        // Flux needs a newer Go than the rest, which Go fetches by itself.
        let launch = if place.origin == Origin::Flux { launch.env("GOTOOLCHAIN", "auto") } else { launch };
        MEMORY.iter().fold(launch, |launch, (key, value)| launch.env(key, value))
    };
    let cores = std::thread::available_parallelism().map_or(1, |cores| u32::try_from(cores.get()).unwrap_or(1));
    let minutes = place.origin.core_minutes(&place.programs).div_ceil(cores);
    progress.line(format!("building {names} from Go modules; only once, about {minutes} min with {cores} cores"));
    if place.programs.contains(&Program::KubeApiserver)
        && Registry::of(Program::KubeApiserver).is_none()
        && !is_asked_for()
    {
        progress.line("with micromamba, mamba or conda on the PATH, most of them would be downloaded instead");
    }
    let (flags, packages) = (flags(place.origin, &place.programs), packages(place.origin));
    let log = into.join("build.log");
    // Listing them also downloads what is missing.
    let list = command(&["list", "-deps"]).args(&flags).args(packages);
    run_build(&list, &log, &names, progress, |_| "still downloading".to_owned()).await?;
    let count = tail(&log, usize::MAX).lines().count();
    // Several programs go into the folder, each by its name.
    let program = if place.origin.has_several() { into.to_path_buf() } else { into.join(place.origin.module()) };
    let launch = command(&["build", "-v", "-trimpath"])
        .args(&flags)
        .args(["-ldflags", &linker_flags(&place.source)?, "-o"])
        .arg(&program)
        .args(packages);
    let far = |log: &str| format!("{} of {count} packages", log.lines().count());
    let took = run_build(&launch, &log, &names, progress, far).await?;
    for one in &place.programs {
        if one.name() != place.origin.module() && !place.origin.has_several() {
            let link = into.join(one.name());
            symlink(place.origin.module(), &link)
                .with_context(|| format!("failed to create \"{}\"", link.display()))?;
        }
    }
    progress.line(format!("built them in {}", human(took)));
    Ok(())
}

/// The variable `FROM_SOURCE` is set: everything is compiled in the version that `go.mod` names, whatever is installed.
pub(super) fn is_asked_for() -> bool {
    std::env::var_os("FROM_SOURCE").is_some_and(|value| !value.is_empty())
}

/// Flags of `go list` and `go build` for these programs, other than the version.
pub(super) fn flags(origin: Origin, programs: &[Program]) -> Vec<String> {
    let left_out = origin.programs().filter(|program| !programs.contains(program));
    let mut tags: Vec<String> =
        left_out.map(|program| format!("without_{}", program.name().replace('-', "_"))).collect();
    if origin == Origin::Prometheus {
        // Without its discovery of targets in clouds it has a third fewer packages.
        tags.push("remove_all_sd".to_owned());
    }
    let mut flags = vec!["-tags".to_owned(), tags.join(","), "-gcflags=all=-dwarf=false".to_owned()];
    flags.extend(LARGE.map(|packages| format!("-gcflags={packages}=-l -dwarf=false")));
    flags
}

fn packages(origin: Origin) -> &'static [&'static str] {
    match origin {
        Origin::Kubernetes | Origin::ArgoCd | Origin::Collector => &["."],
        Origin::Prometheus => {
            &["github.com/prometheus/prometheus/cmd/prometheus", "github.com/prometheus/prometheus/cmd/promtool"]
        }
        Origin::Alertmanager => &["github.com/prometheus/alertmanager/cmd/alertmanager"],
        // All that go.mod names as tools.
        Origin::Flux => &["tool"],
    }
}

/// Linker flags: small, and with Kubernetes' version set where clients look at it; they would see v0.0.0.
fn linker_flags(module: &Path) -> Result<String> {
    let text = disk::read(&module.join("go.mod"))?;
    let required = text.lines().find_map(|line| line.trim().strip_prefix("k8s.io/kubernetes v"));
    let version = required.and_then(|rest| rest.split_whitespace().next()).unwrap_or("0.0.0");
    let mut numbers = version.split('.');
    let (major, minor) = (numbers.next().unwrap_or("0"), numbers.next().unwrap_or("0"));
    let set = [("gitVersion", format!("v{version}").as_str()), ("gitMajor", major), ("gitMinor", minor)]
        .map(|(name, value)| format!("-X k8s.io/component-base/version.{name}={value}"));
    Ok(format!("-s -w {}", set.join(" ")))
}

/// The folder of a Go module, given as `path@version`, which Go downloads once.
pub async fn go_module(module: &str) -> Result<PathBuf> {
    let mut go = tokio::process::Command::new("go");
    let output = go.args(["mod", "download", "-json", module]).env("GOTOOLCHAIN", "auto").output().await;
    let output = output.context("failed to run go")?;
    let said = String::from_utf8_lossy(&output.stdout);
    anyhow::ensure!(output.status.success(), "{module}: {said}{}", String::from_utf8_lossy(&output.stderr));
    let download: serde_json::Value = serde_json::from_str(&said)?;
    Ok(download["Dir"].as_str().context("go names no folder")?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_see_the_version_of_kubernetes() {
        let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("tools/kubernetes");
        let flags = linker_flags(&module).unwrap();
        assert!(flags.contains("version.gitVersion=v1."), "{flags}");
        assert!(!flags.contains("version.gitMinor=0"), "{flags}");
    }

    #[test]
    fn what_is_found_elsewhere_is_not_compiled() {
        let found = [Program::Kubectl, Program::KubeScheduler];
        let rest: Vec<Program> = Origin::Kubernetes.programs().filter(|program| !found.contains(program)).collect();
        assert!(flags(Origin::Kubernetes, &rest).contains(&"without_kube_scheduler,without_kubectl".to_owned()));
    }
}
