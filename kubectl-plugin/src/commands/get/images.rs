//! Formats what the clusters run: the matches of `get --image`, and the workloads of a rollout. No I/O.

use crds::{ClusterNames, ImageMatches, ImageSearch, ImageUsage, WorkloadTotals};

use crate::output::{align_columns, sanitize_line};

/// Narrows a search to some rollouts. A rollout that the controller did not search has unknown images.
pub(crate) fn select_rollouts(search: &ImageSearch, names: Vec<String>) -> ImageSearch {
    let reason = "the controller has no such rollout, or you may not view it";
    let missing = ImageMatches { images: Vec::new(), unknown: Some(reason.to_owned()) };
    let selected = names.into_iter().map(|name| {
        let matches = search.rollouts.get(&name).unwrap_or(&missing).clone();
        (name, matches)
    });
    ImageSearch { rollouts: selected.collect(), restricted: false }
}

/// Returns the rollouts that run a matching image, may run one, or have one in the spec.
pub(crate) fn affected_rollouts(search: &ImageSearch) -> impl Iterator<Item = &String> {
    let is_used = |usage: &ImageUsage| usage.in_spec || usage.running.count > 0 || usage.possible.count > 0;
    search.rollouts.iter().filter(move |(_, matches)| matches.images.iter().any(is_used)).map(|(name, _)| name)
}

pub(super) fn format_matches(search: &ImageSearch) -> String {
    let mut lines = vec![["NAME", "IMAGE", "IN-SPEC", "RUNS-ON", "MAY-RUN-ON"].map(str::to_owned)];
    for (name, matches) in &search.rollouts {
        for ImageUsage { image, in_spec, running, possible } in &matches.images {
            let running = match (running.count + possible.count, &matches.unknown) {
                (0, None) => "no cluster".to_owned(),
                _ if running.count == 0 => "none reported".to_owned(),
                _ => format_clusters(running),
            };
            let in_spec = if *in_spec { "yes" } else { "no" }.to_owned();
            lines.push([name.clone(), image.clone(), in_spec, running, format_clusters(possible)]);
        }
    }
    if lines.len() == 1 {
        let scope = "The search covers images in payloads and their workloads, not those that an operator chooses.";
        return format!("No known image matches (rollouts searched: {})\n{scope}\n", search.rollouts.len());
    }
    align_columns(&lines, &["MAY-RUN-ON"])
}

/// Returns the reasons that the search may have missed an image.
pub(crate) fn list_gaps(search: &ImageSearch) -> Vec<String> {
    let unknown = search.rollouts.iter().filter_map(|(name, matches)| {
        Some(sanitize_line(&format!("rollout {name} may run other images: {}", matches.unknown.as_ref()?)))
    });
    unknown.chain(search.restricted.then(|| "only the rollouts that you may view were searched".to_owned())).collect()
}

/// Formats the workloads after an empty line.
pub(super) fn format_workloads(workloads: &[WorkloadTotals]) -> String {
    let mut lines = vec![["WORKLOAD", "VERSION", "IMAGE", "PODS", "HEALTH", "CLUSTERS"].map(str::to_owned)];
    for WorkloadTotals { workload, version, clusters } in workloads {
        let health = match workload.healthy {
            Some(true) => "Healthy",
            Some(false) => "NotReady",
            None => "Unknown",
        };
        let pods = format!("{}/{}", workload.ready, workload.desired);
        lines.push([
            workload.name.clone(),
            version.clone().unwrap_or_default(),
            workload.images.join(", "),
            pods,
            health.to_owned(),
            format_clusters(clusters),
        ]);
    }
    if workloads.is_empty() { String::new() } else { format!("\n{}", align_columns(&lines, &["VERSION"])) }
}

/// Formats clusters as "5 (a, b, c, …)". Empty if there are none.
fn format_clusters(ClusterNames { count, names }: &ClusterNames) -> String {
    let more = if *count > names.len() { ", …" } else { "" };
    if *count == 0 { String::new() } else { format!("{count} ({}{more})", names.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workloads_show_a_version_only_if_they_have_one() {
        let format = |version: Option<&str>| {
            let workload = crds::WorkloadSummary::default();
            let version = version.map(str::to_owned);
            format_workloads(&[WorkloadTotals { workload, version, clusters: ClusterNames::default() }])
        };
        assert!(format(Some("v2+ccaf0e5")).contains("v2+ccaf0e5"));
        assert!(!format(None).contains("VERSION"));
    }

    #[test]
    fn no_cluster_is_claimed_only_with_evidence() {
        let row = |usage: ImageUsage, unknown: Option<&str>| {
            let matches = ImageMatches { images: vec![usage], unknown: unknown.map(str::to_owned) };
            let search = ImageSearch { rollouts: [("shop".to_owned(), matches)].into(), restricted: false };
            (
                format_matches(&search).contains("no cluster"),
                affected_rollouts(&search).count(),
                list_gaps(&search).len(),
            )
        };
        assert_eq!(row(ImageUsage::default(), None), (true, 0, 0));
        assert_eq!(row(ImageUsage::default(), Some("Flux")), (false, 0, 1));
        let possible = ClusterNames { count: 2, names: vec!["east".to_owned()] };
        assert_eq!(row(ImageUsage { possible, ..ImageUsage::default() }, None), (false, 1, 0));
        assert_eq!(list_gaps(&select_rollouts(&ImageSearch::default(), vec!["hidden".to_owned()])).len(), 1);
    }
}
