//! Builds tools from the Go modules in `e2e/tools`.

use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context as _, Result, bail};

use super::{Origin, Registry, Tool, run_build};
use crate::assets::tool::is_source_build_forced;
use crate::disk;
use crate::process::{Launch, find_on_path, tail};
use crate::progress::{Progress, format_duration};

/// Large packages that are not performance-critical. Disabling inlining halves their compile time.
const LARGE_PACKAGES: [&str; 9] = [
    "helm.sh/...",
    "k8s.io/api/...",
    "k8s.io/apiextensions-apiserver/...",
    "k8s.io/apiserver/pkg/admission/...",
    "k8s.io/apiserver/pkg/server/...",
    "k8s.io/client-go/...",
    "k8s.io/kube-aggregator/...",
    "k8s.io/kubectl/...",
    "k8s.io/kubernetes/...",
];
/// Defers the compiler's garbage collection until it reaches this memory limit, which cuts compile time by a third.
const GC_ENV: [(&str, &str); 2] = [("GOGC", "off"), ("GOMEMLIMIT", "1500MiB")];
const ALERTMANAGER_MODULE: &str = "github.com/prometheus/alertmanager";

/// Builds `tools` from the Go module in `source` into `target`. `names` describes them in progress messages.
pub(super) async fn build(
    origin: Origin,
    tools: &[Tool],
    source: &Path,
    names: &str,
    target: &Path,
    progress: &Progress,
) -> Result<()> {
    let Some(go) = find_on_path("go") else {
        bail!(
            "Go is required to build {names} but is not on the PATH. Install it from https://go.dev/dl, or set \
             KUBEBUILDER_ASSETS to a directory that contains these binaries"
        );
    };
    let command = |arguments: &[&str]| {
        // Cargo's build, which may run at the same time, ends with a chain of large crates. At a lower priority, Go uses
        // the core that this chain leaves idle, instead of delaying its start.
        let launch = Launch::new("nice").args(["-n", "19"]).arg(&go).args(arguments);
        let launch = launch.env("CGO_ENABLED", "0").env("GOWORK", "off").dir(source);
        // These modules need a newer Go toolchain, which Go downloads automatically.
        let launch = if matches!(origin, Origin::ArgoCd | Origin::Flux | Origin::VictoriaMetrics) {
            launch.env("GOTOOLCHAIN", "auto")
        } else {
            launch
        };
        GC_ENV.iter().fold(launch, |launch, (key, value)| launch.env(key, value))
    };
    // The elapsed time depends on the cores, and on what Cargo builds at the same time.
    let minutes = origin.core_minutes(tools);
    progress.line(format!("Building {names} from source (first run only, about {minutes}m of CPU time)"));
    if tools.contains(&Tool::KubeApiserver)
        && Registry::for_tool(Tool::KubeApiserver).is_none()
        && !is_source_build_forced()
    {
        progress.line("Tip: with micromamba, mamba or conda on the PATH, most of these are downloaded instead");
    }
    let (mut flags, packages) = (flags(origin, tools), packages(origin));
    let log = target.join("build.log");
    let scratch = target.join("scratch");
    if origin == Origin::Alertmanager {
        let download = command(&["mod", "download", "-json", ALERTMANAGER_MODULE]);
        run_build(&download, &log, names, progress, |_| "Still downloading".to_owned()).await?;
        flags.push(replace_alertmanager_ui(source, &tail(&log, usize::MAX), &scratch)?);
    }
    // `go list` also downloads missing modules.
    let list = command(&["list", "-deps"]).args(&flags).args(packages);
    run_build(&list, &log, names, progress, |_| "Still downloading".to_owned()).await?;
    let count = tail(&log, usize::MAX).lines().count();
    // With several binaries, `-o` takes the directory and Go names each file.
    let output = if origin.has_separate_binaries() { target.to_path_buf() } else { target.join(origin.module()) };
    let launch = command(&["build", "-v", "-trimpath"])
        .args(&flags)
        .args(["-ldflags", &linker_flags(source)?, "-o"])
        .arg(&output)
        .args(packages);
    let describe_progress = |log: &str| format!("Compiled {} of {count} packages", log.lines().count());
    let elapsed = run_build(&launch, &log, names, progress, describe_progress).await?;
    let _ = std::fs::remove_dir_all(&scratch);
    for tool in tools {
        if tool.name() != origin.module() && !origin.has_separate_binaries() {
            let link = target.join(tool.name());
            symlink(origin.module(), &link).with_context(|| format!("failed to create \"{}\"", link.display()))?;
        }
    }
    progress.line(format!("Built in {}", format_duration(elapsed)));
    Ok(())
}

/// Copies Alertmanager's module to `scratch` with an empty web UI, and returns the flag that builds from that copy. `download`
/// is the output of `go mod download -json`.
///
/// The module embeds a UI that npm must build first, and Go allows no overlay in its module cache.
fn replace_alertmanager_ui(source: &Path, download: &str, scratch: &Path) -> Result<String> {
    let json = download.find('{').and_then(|start| download.get(start..)).unwrap_or(download);
    let module: serde_json::Value =
        serde_json::from_str(json).context("failed to parse the output of go mod download")?;
    let copy = scratch.join("alertmanager");
    disk::copy_dir(Path::new(module["Dir"].as_str().context("go mod download printed no directory")?), &copy)?;
    disk::create_dir(&copy.join("ui/app/dist"))?;
    disk::write(&copy.join("ui/app/dist/index.html"), "")?;
    let manifest = scratch.join("go.mod");
    let original = disk::read(&source.join("go.mod"))?;
    disk::write(&manifest, format!("{original}\nreplace {ALERTMANAGER_MODULE} => \"{}\"\n", copy.display()))?;
    disk::write(&scratch.join("go.sum"), disk::read(&source.join("go.sum"))?)?;
    Ok(format!("-modfile={}", manifest.display()))
}

/// Returns the `go list` and `go build` flags for the given tools, excluding the version flags.
pub(super) fn flags(origin: Origin, tools: &[Tool]) -> Vec<String> {
    let in_module = Origin::ALL.into_iter().filter(|other| other.module() == origin.module()).flat_map(Origin::tools);
    let excluded = in_module.map(Tool::name).filter(|name| tools.iter().all(|tool| tool.name() != *name));
    let mut tags: Vec<String> = excluded.map(|name| format!("without_{}", name.replace('-', "_"))).collect();
    tags.dedup();
    if origin == Origin::Prometheus {
        // Dropping cloud service discovery removes a third of the packages.
        tags.push("remove_all_sd".to_owned());
    }
    let mut flags = vec!["-tags".to_owned(), tags.join(","), "-gcflags=all=-dwarf=false".to_owned()];
    flags.extend(LARGE_PACKAGES.map(|packages| format!("-gcflags={packages}=-l -dwarf=false")));
    flags
}

fn packages(origin: Origin) -> &'static [&'static str] {
    match origin {
        Origin::Kubernetes | Origin::Etcd | Origin::KubeletSimulator | Origin::ArgoCd | Origin::Collector => &["."],
        Origin::Prometheus => {
            &["github.com/prometheus/prometheus/cmd/prometheus", "github.com/prometheus/prometheus/cmd/promtool"]
        }
        Origin::Alertmanager => &["github.com/prometheus/alertmanager/cmd/alertmanager"],
        // All tools declared in go.mod.
        Origin::Flux
        | Origin::ArgoRollouts
        | Origin::DockerRegistry
        | Origin::VictoriaMetrics
        | Origin::Applications => &["tool"],
    }
}

/// Returns linker flags that strip symbols and set the Kubernetes version. Without it, clients would see v0.0.0.
fn linker_flags(module: &Path) -> Result<String> {
    let text = disk::read(&module.join("go.mod"))?;
    let required = text.lines().find_map(|line| line.trim().strip_prefix("k8s.io/kubernetes v"));
    let version = required.and_then(|rest| rest.split_whitespace().next()).unwrap_or("0.0.0");
    let mut numbers = version.split('.');
    let (major, minor) = (numbers.next().unwrap_or("0"), numbers.next().unwrap_or("0"));
    let version_flags = [("gitVersion", format!("v{version}").as_str()), ("gitMajor", major), ("gitMinor", minor)]
        .map(|(name, value)| format!("-X k8s.io/component-base/version.{name}={value}"));
    Ok(format!("-s -w {}", version_flags.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn linker_flags_set_kubernetes_version() {
        let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("tools/kubernetes");
        let flags = linker_flags(&module).unwrap();
        assert!(flags.contains("version.gitVersion=v1."), "{flags}");
        assert!(!flags.contains("version.gitMinor=0"), "{flags}");
    }

    #[test]
    fn installed_tools_are_excluded_from_build() {
        let found = [Tool::Kubectl, Tool::KubeScheduler];
        let rest: Vec<Tool> = Origin::Kubernetes.tools().filter(|tool| !found.contains(tool)).collect();
        assert!(flags(Origin::Kubernetes, &rest).contains(&"without_kube_scheduler,without_kubectl".to_owned()));
    }

    #[test]
    fn etcd_is_built_without_the_other_tools_of_its_module() {
        let flags = flags(Origin::Etcd, &[Tool::Etcd]).join(" ");
        assert!(flags.contains("without_kube_apiserver") && !flags.contains("without_etcd"), "{flags}");
    }
}
