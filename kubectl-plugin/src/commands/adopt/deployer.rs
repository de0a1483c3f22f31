//! Detects the workloads that `kubectl apply` or Helm maintains. An image rollout gives them a second owner.

use std::collections::BTreeMap;

use field_ownership::handover::{LAST_APPLIED, helm_release, is_from_rollout};
use field_ownership::{entry_string, managed_entries};
use serde_json::Value;

use super::arguments::AdoptArguments;
use crate::commands::render::arguments::TargetOptions;
use crate::output::{format_names, sanitize_line};

/// The tool that deploys the whole manifest of a workload.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deployer {
    ClientSideApply,
    ServerSideApply { manager: String },
    Helm { namespace: String, release: String },
}

impl Deployer {
    /// Returns the tool that has deployed a live workload, unless that was only created and edited.
    pub fn of(live: &Value) -> Option<Self> {
        if let Some((namespace, release)) = helm_release(live) {
            return Some(Self::Helm { namespace: namespace.to_owned(), release: release.to_owned() });
        }
        // A tool that adds a label, an annotation or a sidecar does not set the selector.
        let applies_manifest =
            |entry: &&Value| entry["operation"] == "Apply" && !entry["fieldsV1"]["f:spec"]["f:selector"].is_null();
        if let Some(entry) = managed_entries(live).filter(applies_manifest).find(|entry| !is_from_rollout(entry)) {
            return Some(Self::ServerSideApply { manager: entry_string(entry, "manager").to_owned() });
        }
        live["metadata"]["annotations"][LAST_APPLIED].is_string().then_some(Self::ClientSideApply)
    }

    /// Says who maintains the workloads, and what the next deploy does to them.
    fn describe(&self, workloads: &str) -> String {
        const REPLACES: &str = "replaces all pods with its own image, until the agent restores the released one";
        let (tool, command, effect) = match self {
            Self::ClientSideApply => ("kubectl apply".to_owned(), "kubectl apply", REPLACES.to_owned()),
            Self::ServerSideApply { manager } => (
                format!("server-side apply (field manager {manager})"),
                "apply",
                format!("fails with a conflict. If forced, it {REPLACES}"),
            ),
            Self::Helm { release, .. } => {
                (format!("Helm release {release}"), "helm upgrade", format!("fails with a conflict, or {REPLACES}"))
            }
        };
        format!(
            "{tool} maintains {workloads}, but adopt takes over only the images. After a release, the next {command} with an \
             older image {effect}. Its other changes pass no gate."
        )
    }

    /// Returns the commands that write rollouts of the whole manifests, with placeholders for their source.
    fn list_render_commands(&self, rollouts: &[String], arguments: &AdoptArguments) -> Vec<String> {
        let flags = format_flags(&arguments.targets);
        let format = |name: &str, source: &str| {
            let render = crds::command!("kubectl clusterrollout render {name}", name);
            let output = crds::command!("--output-file {name}-rollout.yaml", name);
            format!("{render} {source} {flags} {output}")
        };
        if let Self::Helm { namespace, release } = self {
            let name = release.replace('.', "-");
            let source = if name == *release {
                crds::command!("--chart CHART -f VALUES -n {namespace}", namespace)
            } else {
                crds::command!("--chart CHART -f VALUES --release-name {release} -n {namespace}", release, namespace)
            };
            return vec![format(&name, &source)];
        }
        // Without force, the first change to a field that kubectl has set is rejected.
        let source =
            crds::command!("--path MANIFESTS -n {namespace} --force-conflicts", namespace = arguments.namespace);
        rollouts.iter().map(|name| format(name, &source)).collect()
    }
}

/// Returns a warning for each deployer. `rollouts` has the names of the rollouts that share a workload with it.
pub(super) fn format_warnings(rollouts: &BTreeMap<Deployer, Vec<String>>, arguments: &AdoptArguments) -> Vec<String> {
    let mut lines = Vec::new();
    for (deployer, names) in rollouts {
        let problem = deployer.describe(&format_names(names));
        lines.push(format!("warning: {problem} If you still deploy that way, use render instead:"));
        lines.extend(deployer.list_render_commands(names, arguments).iter().map(|command| format!("  {command}")));
    }
    lines.iter().map(|line| sanitize_line(line)).collect()
}

/// Formats the flags that select the clusters and the strategy, which `render` shares.
fn format_flags(options: &TargetOptions) -> String {
    let TargetOptions {
        selector,
        clusters,
        stages,
        steps,
        soak,
        no_analysis,
        approval_before,
        on_new_revision,
        strategy,
    } = options;
    let values = [
        ("-l", selector.join(",")),
        ("--clusters", clusters.join(",")),
        ("--stages", stages.as_ref().map(|(key, values)| format!("{key}={values}")).unwrap_or_default()),
        ("--approval-before", approval_before.join(",")),
        ("--steps", steps.join(",")),
        ("--soak", soak.map(|soak| soak.to_string()).unwrap_or_default()),
        ("--on-new-revision", on_new_revision.clone().unwrap_or_default()),
        ("--strategy", strategy.clone().unwrap_or_default()),
    ];
    let given = values.iter().filter(|(_, value)| !value.is_empty());
    let mut flags: Vec<String> = given.map(|(flag, value)| crds::command!("{flag} {value}", flag, value)).collect();
    flags.extend(no_analysis.then(|| "--no-analysis".to_owned()));
    flags.join(" ")
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use serde_json::json;

    use super::*;
    use crate::cli::{Arguments, Command};

    fn helm(release: &str) -> Deployer {
        Deployer::Helm { namespace: "shop".to_owned(), release: release.to_owned() }
    }

    #[test]
    fn deployer_is_detected_from_metadata() {
        let managed = |manager: &str, operation: &str, field: &str| json!({"managedFields": [{"manager": manager, "operation": operation, "fieldsV1": {"f:spec": {field: {}}}}]});
        let server_side = |manager: &str| Some(Deployer::ServerSideApply { manager: manager.to_owned() });
        let release = json!({"meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "shop"});
        for (metadata, expected) in [
            (json!({"annotations": {LAST_APPLIED: "{}"}}), Some(Deployer::ClientSideApply)),
            (json!({"annotations": release}), Some(helm("web"))),
            (managed("kubectl", "Apply", "f:selector"), server_side("kubectl")),
            (managed("deploy-job", "Apply", "f:selector"), server_side("deploy-job")),
            (managed("injector", "Apply", "f:template"), None),
            (managed("kubectl-create", "Update", "f:selector"), None),
            (managed("rollout.example.com:web", "Apply", "f:selector"), None),
        ] {
            assert_eq!(Deployer::of(&json!({"metadata": metadata})), expected, "{metadata}");
        }
    }

    #[test]
    fn printed_render_command_has_the_clusters_and_steps_of_adopt() {
        for flags in [
            "--stages env=staging,prod -l team=a --approval-before prod --steps 10:pods=1,50 --soak 2m --on-new-revision Queue",
            "--clusters a,b --no-analysis",
            "-l env --strategy standard",
        ] {
            let line = format!("plugin adopt -n shop {flags}");
            let Command::Adopt(adopt) = Arguments::parse_from(line.split(' ')).command else { unreachable!() };
            for deployer in [Deployer::ClientSideApply, helm("cart"), helm("cart.v2")] {
                let commands = deployer.list_render_commands(&["cart".to_owned()], &adopt);
                let Command::Render(render) = Arguments::parse_from(commands[0].split(' ').skip(1)).command else {
                    unreachable!()
                };
                assert_eq!(format!("{:?}", render.targets), format!("{:?}", adopt.targets));
                assert_eq!(render.force_conflicts, deployer == Deployer::ClientSideApply);
            }
        }
    }

    #[test]
    fn rule_99_release_name_from_an_annotation_stays_one_word() {
        let line = ["plugin", "adopt", "-n", "shop", "-l", "env in (a)"];
        let Command::Adopt(adopt) = Arguments::parse_from(line).command else { unreachable!() };
        let expected = "kubectl clusterrollout render 'a; b' --chart CHART -f VALUES -n shop -l 'env in (a)' \
                        --output-file 'a; b'-rollout.yaml";
        assert_eq!(helm("a; b").list_render_commands(&[], &adopt), [expected]);
    }
}
