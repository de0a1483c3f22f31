//! Turns the evidence of `check` into findings, whose number and length do not grow with the fleet. No I/O.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crds::permissions::POD_SECURITY_ENFORCE_LABEL;
use crds::{BLOCKED_CONDITION, CertificateValidity, ControllerHealth, MemberCluster, Reason, SourceData, SourceHealth};
use jiff::Timestamp;
use kube::ResourceExt as _;
use serde::Serialize;

use crate::output::{format_names, sanitize_line};
use crate::time::format_age;

/// The oldest supported Kubernetes version, as in the charts' `kubeVersion`.
const MIN_KUBERNETES: (u32, u32) = (1, 30);
/// The remaining lifetime of a CA below which it gets a warning.
const CA_WARNING_SECONDS: u64 = 14 * 86_400;
const RECOVERY_PAGE: &str = "See docs/operations/disaster-recovery.md.";
const CERTIFICATES_PAGE: &str = "See docs/operations/certificates.md.";

/// The result of one check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) enum Verdict {
    Passed,
    /// Needs attention, but can occur in a healthy installation.
    Warning,
    /// The evidence could not be read.
    NotChecked,
    Failed,
}

/// One line of the report.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    check: String,
    pub verdict: Verdict,
    message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    fix: String,
}

impl Verdict {
    pub fn of(self, check: &str, message: impl Into<String>) -> Finding {
        Finding { check: check.to_owned(), verdict: self, message: message.into(), fix: String::new() }
    }
}

impl Finding {
    /// Adds the next step, unless the check passed.
    pub fn with_fix(self, fix: impl Into<String>) -> Self {
        if self.verdict == Verdict::Passed { self } else { Self { fix: fix.into(), ..self } }
    }
}

/// Formats the findings and a summary.
pub(super) fn format_findings(findings: &[Finding]) -> String {
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    for Finding { check, verdict, message, fix } in findings {
        let (symbol, prefix) = match verdict {
            Verdict::Passed => ('✔', ""),
            Verdict::Warning => ('!', ""),
            Verdict::NotChecked => ('?', "not checked: "),
            Verdict::Failed => ('✖', ""),
        };
        // Further lines are indented, so that a member's text cannot pass for a finding.
        let mut lines = message.lines();
        let summary = lines.next().unwrap_or_default();
        let _ = writeln!(text, "{symbol} {}", sanitize_line(&format!("{check}: {prefix}{summary}")));
        for line in lines.chain(fix.lines()) {
            let _ = writeln!(text, "    {}", sanitize_line(line));
        }
    }
    let [passed, warnings, not_checked, failed] =
        [Verdict::Passed, Verdict::Warning, Verdict::NotChecked, Verdict::Failed]
            .map(|verdict| findings.iter().filter(|finding| finding.verdict == verdict).count());
    let _ = writeln!(text, "\n{passed} passed, {warnings} with warnings, {failed} failed, {not_checked} not checked");
    text
}

/// Returns the major and minor number of a version such as "v1.34.2-eks-1".
fn parse_version(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.trim_start_matches('v').split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

fn is_supported_kubernetes(version: &str) -> bool {
    parse_version(version).is_some_and(|version| version >= MIN_KUBERNETES)
}

fn kubernetes_fix() -> String {
    format!("Upgrade to Kubernetes {}.{} or later.", MIN_KUBERNETES.0, MIN_KUBERNETES.1)
}

pub(super) fn judge_kubernetes(version: &str) -> Finding {
    let verdict = if is_supported_kubernetes(version) { Verdict::Passed } else { Verdict::Failed };
    verdict.of("kubernetes", format!("the hub runs {version}")).with_fix(kubernetes_fix())
}

pub(super) fn judge_replicas(namespace: &str, ready: i32, desired: i32) -> Finding {
    let verdict = if ready >= desired.max(1) { Verdict::Passed } else { Verdict::Failed };
    let fix = if desired == 0 {
        "Restore replicaCount in the rollout-hub chart.".to_owned()
    } else {
        format!(
            "To find the cause, run: {}",
            crds::command!(
                "kubectl -n {namespace} describe pods -l app.kubernetes.io/name=global-controller",
                namespace
            )
        )
    };
    verdict.of("controller", format!("{ready} of {desired} replicas are ready in namespace {namespace}")).with_fix(fix)
}

/// Judges the store, the plugin's version and the hub's certificates.
pub(super) fn judge_controller(health: &ControllerHealth, now: Timestamp) -> [Finding; 4] {
    let ControllerHealth { version, replica, leader, store_error, certificate, ca_not_after, .. } = health;
    let store = match (store_error, leader) {
        (None, Some(leader)) => Verdict::Passed.of("store", format!("has a quorum, and {leader} is the leader")),
        (None, None) => Verdict::Failed.of("store", format!("{replica} knows no leader")),
        (Some(error), _) => Verdict::Failed.of("store", format!("{replica} cannot reach a quorum: {error}")),
    };
    let plugin = env!("CARGO_PKG_VERSION");
    let skew = if parse_version(plugin) == parse_version(version) { Verdict::Passed } else { Verdict::Warning };
    let own = match certificate {
        Some(validity) => {
            let verdict = if is_renewal_overdue(*validity, now) { Verdict::Failed } else { Verdict::Passed };
            verdict
                .of("certificates", format!("the certificate of {replica} {}", format_expiry(validity.not_after, now)))
        }
        None => Verdict::Failed.of("certificates", format!("{replica} has no certificate")),
    };
    let ca_not_after = ca_not_after.unwrap_or(0);
    let ca = match remaining_seconds(ca_not_after, now) {
        0 => Verdict::Failed,
        1..CA_WARNING_SECONDS => Verdict::Warning,
        _ => Verdict::Passed,
    };
    [
        store.with_fix("Start a majority of the replicas, and check that they reach each other, or etcd if that is the store. See docs/operations/store.md."),
        skew.of("versions", format!("controller {version}, plugin {plugin}"))
            .with_fix(format!("Install version {version} of the plugin.")),
        own.with_fix(format!("Search the replica's log for \"certificate\", or renew its Secret at your issuer. {CERTIFICATES_PAGE}")),
        ca.of("certificates", format!("the CA {}", format_expiry(ca_not_after, now)))
            .with_fix(format!("The built-in CAs rotate automatically. Renew any other CA at its issuer. {CERTIFICATES_PAGE}")),
    ]
}

/// Judges whether the records can be read, and whether every replica can write.
pub(super) fn judge_records(health: &ControllerHealth) -> Vec<Finding> {
    let ControllerHealth { replica, leader, newer_format, unreadable_records, unreadable_keys, .. } = health;
    let mut findings = Vec::new();
    if let Some(evidence) = newer_format {
        let finding = Verdict::Failed.of("records", format!("{replica} leaves the store unchanged: {evidence}"));
        findings.push(finding.with_fix(format!(
            "Run the release that wrote it, or restore a backup from before the upgrade. {RECOVERY_PAGE}"
        )));
    } else if *unreadable_records > 0 {
        let message = format!("{unreadable_records} cannot be read, such as {}", unreadable_keys.join(", "));
        findings.push(Verdict::Failed.of("records", message).with_fix(format!(
            "Resume each rollout that waits with RecordsUnreadable, and remove any other record with the controller's command \"store discard\". {RECOVERY_PAGE}"
        )));
    } else if health.store_error.is_none() {
        findings.push(Verdict::Passed.of("records", "all are readable"));
    }
    for (id, reason) in &health.unwritable_replicas {
        let role = if leader.as_ref() == Some(id) { ", the leader," } else { "" };
        let finding = Verdict::Failed.of("store", format!("{id}{role} cannot write: {reason}"));
        findings.push(
            finding.with_fix("Free or add space. See \"When a replica cannot write\" in docs/operations/store.md."),
        );
    }
    findings
}

fn remaining_seconds(not_after: u64, now: Timestamp) -> u64 {
    not_after.saturating_sub(now.as_second().unsigned_abs())
}

/// Renewal starts with a third of the lifetime left. Like the charts' alerts, this tolerates delays down to a fifth.
fn is_renewal_overdue(CertificateValidity { not_before, not_after }: CertificateValidity, now: Timestamp) -> bool {
    remaining_seconds(not_after, now) <= not_after.saturating_sub(not_before) / 5
}

fn format_expiry(not_after: u64, now: Timestamp) -> String {
    match remaining_seconds(not_after, now) {
        0 => "has expired".to_owned(),
        seconds => format!("expires in {}", format_age(seconds.try_into().unwrap_or(i64::MAX))),
    }
}

/// A finding about one member, and the key under which similar ones are merged.
type MemberFinding = (String, Finding);

/// Judges every member, and merges the findings of each kind into the one of the first member.
pub(super) fn judge_members(
    members: &[MemberCluster],
    health: Option<&ControllerHealth>,
    now: Timestamp,
) -> Vec<Finding> {
    if members.is_empty() {
        let fix = "To add one, run: kubectl clusterrollout enroll --contexts CONTEXT";
        return vec![Verdict::Warning.of("members", "no cluster is enrolled").with_fix(fix)];
    }
    let mut groups = BTreeMap::new();
    for member in members {
        let name = member.name_any();
        let versions = health.and_then(|health| judge_versions(member, &health.version));
        let certificate = health.and_then(|health| health.member_certificates.get(&name));
        let certificate = certificate.map(|validity| judge_member_certificate(&name, *validity, now));
        let privileged = health.and_then(|health| health.privileged_namespaces.get(&name));
        let pod_security = privileged.map(Vec::as_slice).map(judge_privileged_namespaces);
        for (order, found) in
            [Some(judge_connection(member)), versions, certificate, pod_security].into_iter().enumerate()
        {
            let Some((kind, finding)) = found else { continue };
            groups.entry((order, finding.verdict, kind)).or_insert((finding, Vec::new())).1.push(name.clone());
        }
    }
    let merge = |((_, _, kind), (first, names)): ((usize, Verdict, String), (Finding, Vec<String>))| {
        let mut message = format!("{kind} on {} of {} ({})", names.len(), members.len(), format_names(&names));
        if let (Some(name), false) = (names.first(), first.message.is_empty()) {
            let _ = write!(message, ". {name}: {}", first.message);
        }
        Finding { message, ..first }
    };
    groups.into_iter().map(merge).collect()
}

fn judge_connection(member: &MemberCluster) -> MemberFinding {
    let name = member.name_any();
    let mut conditions = member.status.iter().flat_map(|status| &status.conditions);
    let blocked = conditions.clone().find(|condition| condition.type_ == BLOCKED_CONDITION);
    let Some(condition) = blocked.or_else(|| conditions.find(|condition| condition.type_ == "Reachable")) else {
        return ("no status yet".to_owned(), Verdict::Warning.of("members", "").with_fix("Run the check again."));
    };
    let is_registered = member.status.as_ref().is_some_and(|status| status.agent_version.is_some());
    let mut fix = format!(
        "For details, read the agent's log, and run: {}",
        crds::command!("kubectl describe membercluster {name}", name)
    );
    let verdict = match (condition.status.as_str(), Reason::from(condition.reason.as_str())) {
        ("True", _) if blocked.is_none() => return ("reachable".to_owned(), Verdict::Passed.of("members", "")),
        // A cluster that rollouts reach only through `location: Hub` never has an agent.
        (_, Reason::NeverConnected | Reason::Unknown) if !is_registered => {
            fix = format!(
                "Unless it is only used with location: Hub, run: {}",
                crds::command!("kubectl clusterrollout enroll {name}", name)
            );
            Verdict::Warning
        }
        (_, Reason::DuplicateIgnored) => Verdict::Warning,
        _ if member.spec.cordoned => Verdict::Warning,
        _ => Verdict::Failed,
    };
    let state = if blocked.is_some() { "blocked" } else { "unreachable" };
    (format!("{state} ({})", condition.reason), verdict.of("members", &condition.message).with_fix(fix))
}

/// Applies the skew policy in `docs/reference/versioning.md`. Returns `None` if no agent has registered.
fn judge_versions(member: &MemberCluster, controller: &str) -> Option<MemberFinding> {
    let status = member.status.as_ref()?;
    let agent = status.agent_version.as_ref()?;
    let kubernetes = status.kubernetes_version.as_ref()?;
    let align = format!(
        "Run version {controller} of the agent. Always upgrade the hub first. See docs/operations/upgrades.md."
    );
    let (verdict, kind, fix) = match parse_version(agent).zip(parse_version(controller)) {
        _ if !is_supported_kubernetes(kubernetes) => (Verdict::Failed, "unsupported Kubernetes", kubernetes_fix()),
        None => (Verdict::Warning, "unknown agent version", align),
        Some((own, hub)) if own.0 != hub.0 || own.1.abs_diff(hub.1) > 1 => {
            (Verdict::Failed, "agent more than one minor version from the controller", align)
        }
        Some((own, hub)) if own > hub => (Verdict::Warning, "agent newer than the controller", align),
        Some(_) => return Some(("supported agent and Kubernetes".to_owned(), Verdict::Passed.of("versions", ""))),
    };
    Some((kind.to_owned(), verdict.of("versions", format!("agent {agent}, Kubernetes {kubernetes}")).with_fix(fix)))
}

fn judge_member_certificate(name: &str, validity: CertificateValidity, now: Timestamp) -> MemberFinding {
    if !is_renewal_overdue(validity, now) {
        return ("current".to_owned(), Verdict::Passed.of("agent certificates", ""));
    }
    let finding = Verdict::Failed.of("agent certificates", format_expiry(validity.not_after, now));
    let fix = format!(
        "Search the agent's log for \"certificate\". To replace it, run: {}",
        crds::command!("kubectl clusterrollout enroll {name}", name)
    );
    ("not renewed".to_owned(), finding.with_fix(fix))
}

fn judge_privileged_namespaces(namespaces: &[String]) -> MemberFinding {
    let message = format!("rollouts can run privileged pods in {}", format_names(namespaces));
    let fix = format!(
        "Agents read the level every 10 minutes. To set it, run in each cluster: {}",
        crds::command!(
            "kubectl label namespace NAME {POD_SECURITY_ENFORCE_LABEL}=baseline",
            POD_SECURITY_ENFORCE_LABEL
        )
    );
    ("no level enforced".to_owned(), Verdict::Warning.of("pod security", message).with_fix(fix))
}

/// Returns a warning if a rollout would not start, because its gate lacks a metric source or Alertmanager.
pub(super) fn judge_gate_sources(plan: &crds::PlanResponse) -> Option<Finding> {
    let waiting = plan.waiting_on.as_ref()?;
    if !matches!(waiting.reason, Reason::SourceMissing | Reason::SourceUnreachable) {
        return None;
    }
    let text = sanitize_line(&format!("rollout {}: {}", plan.name, waiting.message));
    let fix = waiting.next_steps.first().map(|step| sanitize_line(&step.description));
    Some(Verdict::Warning.of("sources", text).with_fix(fix.unwrap_or_default()))
}

/// Returns a finding for each workload that a plan would measure.
pub(super) fn judge_measurements(plan: &crds::PlanResponse) -> Vec<Finding> {
    let judge = |crds::PlannedMeasurement { workload, summary, fix, .. }: &crds::PlannedMeasurement| {
        let text = crate::output::sanitize_line(&format!("rollout {}, {workload}: {summary}", plan.name));
        match fix {
            Some(fix) => Verdict::Warning.of("metrics", text).with_fix(crate::output::sanitize_line(fix)),
            None => Verdict::Passed.of("metrics", text),
        }
    };
    plan.measurements.iter().map(judge).collect()
}

pub(super) fn judge_sources(sources: &[SourceHealth], from: crds::MeasuredFrom) -> Vec<Finding> {
    if sources.is_empty() && !from.is_hub() {
        return vec![Verdict::Passed.of("sources", "each agent queries its own Prometheus (gates.from: Member)")];
    }
    if sources.is_empty() {
        let finding = Verdict::Warning.of("sources", "none is configured, so the hub cannot measure a rollout");
        return vec![finding.with_fix("Set prometheus.url or prometheus.sources in the rollout-hub chart, or gates.from: Member if each cluster has its own Prometheus.")];
    }
    sources.iter().map(judge_source).collect()
}

fn judge_source(SourceHealth { name, cluster_label, needs_cluster_label, data }: &SourceHealth) -> Finding {
    let check = format!("source {name}");
    let (matched, missing, other_values) = match data {
        SourceData::Found { matched, missing, other_values } => (*matched, missing, other_values),
        SourceData::Skipped(reason) => {
            let fix = "Test it with a rollout that uses it: kubectl clusterrollout plan -f FILE";
            let finding = Verdict::Warning.of(&check, format!("not checked: {reason}"));
            return finding.with_fix(format!("For a login, set CLUSTERROLLOUT_TOKEN to a hub token. {fix}"));
        }
        SourceData::Failed(error) => {
            let fix = "Check the source's address and credentials in the rollout-hub chart (prometheus.url or prometheus.sources), and that the controller's pods can reach it.";
            return Verdict::Failed.of(&check, error).with_fix(fix);
        }
    };
    if missing.is_empty() && matched == 0 {
        let finding = Verdict::Warning.of(&check, "responds, but there is no member whose series could be checked");
        return finding.with_fix("Enroll a cluster, and run the check again.");
    }
    if missing.is_empty() {
        return Verdict::Passed.of(&check, format!("responds, and has series for {matched} of {matched} members"));
    }
    let values: Vec<String> = other_values.iter().filter(|value| !value.is_empty()).cloned().collect();
    let evidence = match (values.is_empty(), other_values.is_empty()) {
        (false, _) => format!("Other values of the {cluster_label} label: {}", format_names(&values)),
        (true, false) => format!("Some series have no {cluster_label} label"),
        (true, true) => "It has no other targets or request metrics".to_owned(),
    };
    // A source may serve only some members, and a new member may have no series yet. But if the default gate can find
    // none of the series that exist, the labels are wrong.
    let is_mislabeled = *needs_cluster_label && matched == 0 && !other_values.is_empty();
    let verdict = if is_mislabeled { Verdict::Failed } else { Verdict::Warning };
    let counts = format!("{} of {} members", missing.len(), missing.len() + matched);
    verdict.of(&check, format!("no series for {counts} ({}). {evidence}", format_names(missing))).with_fix(
        "If another label or other values identify the clusters, set labels.cluster or clusterValue for the source. The plan of a rollout names them. If each cluster has its own Prometheus, set gates.from: Member. Otherwise give each cluster's series the label cluster=MEMBER_NAME.",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const DAY: u64 = 86_400;

    fn day(number: i64) -> Timestamp {
        Timestamp::from_second(number * 86_400).unwrap()
    }

    fn member(name: &str, agent: Option<&str>, kind: &str, status: &str, reason: &str) -> MemberCluster {
        let condition = json!({"type": kind, "status": status, "reason": reason, "message": "m", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let status = json!({"conditions": [condition], "agentVersion": agent, "kubernetesVersion": "v1.30.1-eks"});
        serde_json::from_value(json!({"metadata": {"name": name}, "spec": {}, "status": status})).unwrap()
    }

    #[test]
    fn only_adjacent_minor_versions_are_supported() {
        for (agent, expected) in [
            ("0.5.9", Verdict::Passed),
            ("0.4.0", Verdict::Passed),
            ("0.6.0", Verdict::Warning),
            ("dev", Verdict::Warning),
            ("0.3.0", Verdict::Failed),
            ("1.5.0", Verdict::Failed),
        ] {
            let (_, finding) = judge_versions(&member("m", Some(agent), "Reachable", "True", ""), "0.5.0").unwrap();
            assert_eq!(finding.verdict, expected, "{agent}");
        }
        assert_eq!(judge_kubernetes("v1.29.9").verdict, Verdict::Failed);
    }

    #[test]
    fn member_fails_unless_it_is_expected_to_be_absent() {
        for (agent, condition, expected) in [
            (Some("0.1.0"), ("Reachable", "False", "HeartbeatTimeout"), Verdict::Failed),
            (None, ("Blocked", "True", "EnrollmentFailed"), Verdict::Failed),
            (None, ("Reachable", "False", "NeverConnected"), Verdict::Warning),
            (Some("0.1.0"), ("Reachable", "False", "DuplicateIgnored"), Verdict::Warning),
        ] {
            let (kind, status, reason) = condition;
            assert_eq!(
                judge_connection(&member("m", agent, kind, status, reason)).1.verdict,
                expected,
                "{condition:?}"
            );
        }
    }

    #[test]
    fn certificates_fail_once_their_renewal_is_overdue() {
        let certificate = CertificateValidity { not_before: 0, not_after: 90 * DAY };
        let health =
            ControllerHealth { certificate: Some(certificate), ca_not_after: Some(100 * DAY), ..Default::default() };
        for (today, leaf, ca) in [
            (65, Verdict::Passed, Verdict::Passed),
            (73, Verdict::Failed, Verdict::Passed),
            (87, Verdict::Failed, Verdict::Warning),
            (101, Verdict::Failed, Verdict::Failed),
        ] {
            let [_, _, own, issuer] = judge_controller(&health, day(today));
            let (_, agent) = judge_member_certificate("m", certificate, day(today));
            assert_eq!((own.verdict, agent.verdict, issuer.verdict), (leaf, leaf, ca), "day {today}");
        }
    }

    #[test]
    fn store_fails_if_it_is_unreadable_newer_or_unwritable() {
        let verdicts = |health| judge_records(&health).iter().map(|finding| finding.verdict).collect::<Vec<_>>();
        let healthy = ControllerHealth::default;
        assert_eq!(verdicts(healthy()), [Verdict::Passed]);
        assert_eq!(verdicts(ControllerHealth { unreadable_records: 1, ..healthy() }), [Verdict::Failed]);
        assert_eq!(verdicts(ControllerHealth { newer_format: Some("4".into()), ..healthy() }), [Verdict::Failed]);
        let unwritable_replicas = [("c".to_owned(), "full".to_owned())].into();
        assert_eq!(verdicts(ControllerHealth { unwritable_replicas, ..healthy() }), [Verdict::Passed, Verdict::Failed]);
    }

    #[test]
    fn report_does_not_grow_with_the_fleet() {
        let down = |number| {
            let version = format!("0.{number}.0");
            member(&format!("m{number}"), Some(&version), "Reachable", "False", "HeartbeatTimeout")
        };
        let members: Vec<_> = (0..10_000).map(down).collect();
        let health = ControllerHealth { version: "0.1.0".into(), ..Default::default() };
        let text = format_findings(&judge_members(&members, Some(&health), day(1)));
        assert!(text.contains("on 10000 of 10000 (m0, m1, m2, m3, m4 and 9995 more)") && text.len() < 1500, "{text}");
    }

    #[test]
    fn source_fails_only_if_the_default_gate_can_match_none_of_its_series() {
        for (needs_cluster_label, matched, others, expected) in [
            (true, 0, vec![""], Verdict::Failed),
            (true, 0, vec!["prod_eu"], Verdict::Failed),
            (true, 0, vec![], Verdict::Warning),
            (true, 1, vec!["prod_eu"], Verdict::Warning),
            (false, 0, vec!["prod_eu"], Verdict::Warning),
        ] {
            let other_values = others.iter().map(ToString::to_string).collect();
            let data = SourceData::Found { matched, missing: vec!["prod-eu".into()], other_values };
            let finding = judge_source(&SourceHealth {
                name: "central".into(),
                cluster_label: "cluster".into(),
                needs_cluster_label,
                data,
            });
            assert_eq!(finding.verdict, expected, "{finding:?}");
        }
        let data = SourceData::Found { matched: 0, missing: Vec::new(), other_values: Vec::new() };
        let without_members = judge_source(&SourceHealth {
            name: "central".into(),
            cluster_label: "cluster".into(),
            needs_cluster_label: true,
            data,
        });
        assert_eq!(without_members.verdict, Verdict::Warning);
    }
}
