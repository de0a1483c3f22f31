//! The sentences that tell people what a rollout waits for, and what they can do.

use std::collections::BTreeMap;

use crds::{Payload, ReportOutcome, Revision, Verdict};

use super::{MemberTrouble, PayloadWords, ShortList, UNANSWERED, WaitingOn};
use crate::{Address, Millis, MissingSource, words};

/// Words of API servers about fields that no object can ever change.
const FIXED: [&str; 4] =
    ["immutable", "Forbidden: updates to", "may not change once set", "updates may not change fields"];

impl WaitingOn {
    /// The message for people: names (bounded), numbers, what to do. At most 1024 characters. Its commands are for the
    /// rollout of this name.
    pub fn message(&self, rollout: &str) -> String {
        let text = self.trouble_message().unwrap_or_else(|| self.plain_message(rollout));
        words::bounded(&text, words::MAX_MESSAGE_CHARS)
    }

    /// The trouble that a run is in, for those who read of it later; none where it only waits.
    pub(crate) fn trouble(&self) -> Option<String> {
        let (members, what) = match self {
            Self::Refused { members } => (members, "refused the change"),
            Self::WorkloadMissing { members, .. } => (members, "lacked the workload"),
            Self::OwnedByGit { members } => (members, "had been set back to what Git says"),
            Self::MemberFailed { members } | Self::MemberUnhealthy { members } => (members, "had become unhealthy"),
            Self::DeadlinePassed { members, .. }
            | Self::MemberHealth { members, .. }
            | Self::PodDeletionByOwner { members } => (members, "had not become healthy"),
            Self::Finishing { because, .. } => return Some(because.clone()),
            Self::Gate { verdict: Some(_), text, .. } | Self::GlobalTrouble { text } => return Some(text.clone()),
            Self::NoWayBack { member, reason } => return Some(format!("{member} could not take it back: {reason}")),
            _ => return None,
        };
        Some(format!("{} {what}: {}", members.subject(), members.causes()))
    }

    /// The message of a wait that repeats what agents say; none for others.
    fn trouble_message(&self) -> Option<String> {
        Some(match self {
            Self::DeadlinePassed { members, deadline_seconds } => {
                let contended = members.first.iter().all(|member| member.outcome == Some(ReportOutcome::Contended));
                let what = if contended {
                    "contended before being healthy".to_owned()
                } else {
                    format!("not healthy within progressDeadlineSeconds ({})", words::seconds(*deadline_seconds))
                };
                format!(
                    "{} {what}: {}; no further member is touched until then, until the payload changes, or until a person aborts or retries",
                    words::members(members.len()),
                    troubles(members)
                )
            }
            Self::WorkloadMissing { members, workload } => format!(
                "{workload} or a container of it is missing on {}: {}; create it there, deselect them or set ifMissing: Skip",
                words::members(members.len()),
                troubles(members)
            ),
            Self::NobodyHasIt { members, workload } => format!(
                "no member has {workload}, so all are left out (ifMissing: Skip): {}; create it there, and the run goes on",
                troubles(members)
            ),
            Self::Refused { members } => refused(members),
            Self::MemberFailed { members } => format!(
                "{} unhealthy for 60 s without a break: {}; rollback.mode is Manual, so no further member is touched until then, until the payload changes, or until a person aborts or retries",
                words::members(members.len()),
                troubles(members)
            ),
            Self::RollbackIncomplete { members, brought } => format!(
                "{} could not be taken back and may still run {}: {}; repair that there, and it goes back by itself",
                members.subject(),
                brought.what,
                members.causes()
            ),
            Self::Rollback { members, because, returned, touched } => {
                let on_the_way =
                    if members.is_empty() { String::new() } else { format!(", on the way: {}", members.on_the_way()) };
                format!(
                    "{because}; so all that were touched go back to what they ran before: {returned} of {touched} back{on_the_way}"
                )
            }
            Self::Return { members } => format!(
                "{} failed within maxFailures and going back to what they ran before: {}",
                words::members(members.len()),
                troubles(members)
            ),
            Self::ReturnFirst { members } => format!(
                "{} going back to what they ran before an earlier run, which comes first: {}",
                words::members(members.len()),
                troubles(members)
            ),
            Self::Finishing { members, because } => {
                format!("{because}: no further member is touched; to finish or to return: {}", troubles(members))
            }
            Self::MemberUnhealthy { members } => {
                format!("{} no longer healthy: {}", words::members(members.len()), troubles(members))
            }
            Self::PodDeletionByOwner { members } => format!(
                "{} waiting for a person: {}; no deadline runs meanwhile",
                words::members(members.len()),
                troubles(members)
            ),
            Self::MemberHealth { members, until, goes_back } => {
                format!("not healthy yet: {}{}", members.with_causes(), deadline(members.len(), *until, *goes_back))
            }
            _ => return None,
        })
    }

    fn plain_message(&self, rollout: &str) -> String {
        match self {
            Self::Withdrawal { members } => format!(
                "withdrawn, not yet acknowledged by {}: {}; this delays nothing",
                words::members(members.len()),
                members.worded()
            ),
            Self::Invalid { problems } => {
                let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
                format!("fix the specification: {}", words::list_bounded(&problems, words::MAX_TROUBLES))
            }
            Self::HubRewound { told } => rewound(told, rollout),
            Self::StoreRebuilt { run, unknown } => rebuilt(run.as_ref(), unknown),
            Self::NoPayload => "there is nothing to roll out: set spec.workload or spec.manifests".to_owned(),
            Self::TargetMissing { names } => format!(
                "no MemberCluster for {}: create it, or take the name out of targetClusters",
                names.worded()
            ),
            Self::EmptyPlan => "no member is selected: check clusterSelector and the labels of the MemberClusters".to_owned(),
            Self::Conflicted { holders } => conflict(holders),
            Self::Paused { remaining_millis: None } => "paused: set spec.paused to false to go on".to_owned(),
            Self::Paused { remaining_millis: Some(left) } => format!(
                "paused, with {} of the step's pause left: set spec.paused to false to go on",
                words::seconds(left.div_euclid(1000))
            ),
            Self::Quarantined { brought, because } => quarantined(brought, because, rollout),
            Self::RollbackFirst { returned, touched } => format!(
                "the new payload waits until the rollback is over: {returned} of {} back",
                words::members(*touched)
            ),
            Self::NoWayBack { member, reason } => no_way_back(member, reason, rollout),
            Self::OwnedByGit { members } => owned_by_git(members, rollout),
            Self::HubSilent => "the hub's watch is silent: nothing goes forward until it is heard again".to_owned(),
            Self::MemberUnreachable { members, allowed } => format!(
                "{} unreachable{}: {}; no further step until heard again",
                words::members(members.len()),
                if *allowed == 0 { String::new() } else { format!(", {allowed} allowed") },
                members.worded()
            ),
            Self::StrictTolerance { members } => format!(
                "{} unreachable, and may have failed: {}; failureTolerance is Strict, so no further member is touched until heard again",
                words::members(members.len()),
                members.worded()
            ),
            Self::TooManyFailed { because, kept, brought } => format!(
                "{because}; {} keep {}, which is not rolled out any further: {}",
                words::members(*kept),
                brought.what,
                repair_or_replace(rollout)
            ),
            Self::CatchUpHeld { failures, allowed, members, pending } => format!(
                "{} failed, {allowed} allowed: {}; {} not told to run the accepted revision until maxFailures bears it, the payload changes or a person retries: kubectl clusterrollout retry {rollout} --why REASON",
                words::members(*failures),
                members.worded(),
                words::members(*pending)
            ),
            Self::LateCatchUpHeld { failures, allowed, members, pending } => late_held((*failures, *allowed), members, *pending, rollout),
            Self::Cordoned { members } => format!(
                "{} cordoned, and nobody else to be updated in this step: {}; set spec.cordoned: false on the MemberCluster",
                words::members(members.len()),
                members.worded()
            ),
            Self::AgentTooOld { members, needs } => too_old(members, *needs),
            Self::Owed { members, cordoned, revision } => owed(members, cordoned, revision),
            Self::Heartbeat { members } => format!(
                "a new leader has not yet heard {}, or not what they were told before: {}",
                words::members(members.len()),
                members.worded()
            ),
            Self::Observation { members } => format!(
                "{} to report what is running: {}",
                words::members(members.len()),
                members.worded()
            ),
            Self::Pause { until, members } => {
                format!("{} healthy; the step's pause ends at {}", words::members(*members), words::time(*until))
            }
            Self::Approval { step, steps, members } => format!(
                "{} healthy; step {step} of {steps} goes on when a person approves it: kubectl clusterrollout approve {rollout} --step {step}",
                words::members(*members)
            ),
            Self::Soak { until, members } => {
                format!("{} healthy; the soak ends at {}", words::members(*members), words::time(*until))
            }
            Self::SourceMissing { source } => missing_source(source),
            Self::Gate { verdict, text, .. } => gate(*verdict, text, rollout),
            Self::Trial { member } => format!(
                "the default gate is tried before the first member is changed: it must find requests to {member}"
            ),
            Self::MetricsMissing { text } => format!(
                "{text} Nothing is changed yet, since no pause could pass: mend that, correct gates.successRate in the controller's configuration, or say in spec.analysis what to measure"
            ),
            Self::GlobalTrouble { text } => format!(
                "members that are not updated yet are in trouble as well as updated ones, so it is not the revision's: {text}; nothing goes forward and nothing back, and the pause begins anew when they are well again"
            ),
            Self::GateUnconfigured => "the pause is over, but no metric source is configured, so nothing is known: configure one, or set gates.whenUnconfigured: TimerOnly in the controller's configuration".to_owned(),
            _ => "the controller decides next".to_owned(),
        }
    }
}

/// The message about members in which Git would set the change back.
fn owned_by_git(members: &ShortList<MemberTrouble>, rollout: &str) -> String {
    let names: Vec<&str> = members.first.iter().map(|member| member.name.as_str()).collect();
    // The lines that it needs are of use only as a whole, and much the same for all.
    let said = members.first.first().map_or("", |member| member.message.as_str());
    let names = words::list_of(&names, members.len());
    format!(
        "Git says something else on {names}: {said}. Nobody has failed, and the run goes on when Git lets go; where the agent can't \
         read that, run then: kubectl clusterrollout retry {rollout} --why REASON"
    )
}

/// The message about API servers that refuse the change. What can't be changed in an object can be had in a new one.
fn refused(members: &ShortList<MemberTrouble>) -> String {
    let fixed = |member: &MemberTrouble| FIXED.iter().any(|words| member.cause().contains(words));
    let remedy = if members.first.iter().any(fixed) {
        "set another payload, or delete the object there, with its pods or data, so that it is made anew"
    } else {
        "repair that there, and it goes on by itself; or set another payload"
    };
    let refuse = if members.len() == 1 { "refuses" } else { "refuse" };
    format!("{} {refuse} the change: {}; {remedy}", members.subject(), members.causes())
}

/// The end of a message about members that are not healthy yet: what becomes of them, and when.
fn deadline(count: usize, until: Option<Millis>, goes_back: bool) -> String {
    let Some(until) = until.map(words::time) else { return String::new() };
    let who = if count == 1 { "it" } else { "the first" };
    let what = if goes_back { "goes back" } else { "counts as failed" };
    format!("; {who} {what} at {until} unless it is by then")
}

/// The message about a payload that was rolled back, in this run or in an earlier one.
fn quarantined(brought: &PayloadWords, because: &str, rollout: &str) -> String {
    let (what, remedy) = (&brought.what, repair_or_replace(rollout));
    match because {
        "" => format!("{what} was rolled back before, and is not rolled out again: {remedy}"),
        because => format!("{}: {because}; {what} is not rolled out again: {remedy}", brought.is_back()),
    }
}

fn repair_or_replace(rollout: &str) -> String {
    format!(
        "repair the cause or set another payload; to try this one again: kubectl clusterrollout retry {rollout} --why REASON"
    )
}

/// The message about members that are owed the revision: who they are, and until when.
fn owed(silent: &ShortList<String>, cordoned: &ShortList<String>, revision: &Revision) -> String {
    let mut parts = Vec::new();
    for (names, why, until) in [(silent, "unreachable", "heard again"), (cordoned, "cordoned", "no longer cordoned")] {
        if !names.is_empty() {
            let (count, names) = (words::members(names.len()), names.worded());
            parts.push(format!(
                "{count} {why} and owed revision {revision}: {names}; they get it when they are {until}"
            ));
        }
    }
    parts.join("; ")
}

fn no_way_back(member: &str, reason: &str, rollout: &str) -> String {
    format!(
        "{member} has the change and could not take it back: {}; no further member is touched until the payload changes, or until a person accepts that: kubectl clusterrollout resume {rollout} --why REASON",
        crds::shortened(reason, words::MAX_MESSAGE_CHARS / 2)
    )
}

/// The message about a held catch-up: who has failed to catch up with what was accepted before the latest run, and how
/// many it is kept from.
fn late_held(
    (failures, allowed): (usize, usize),
    members: &ShortList<String>,
    pending: usize,
    rollout: &str,
) -> String {
    let names = if members.is_empty() { String::new() } else { format!(": {}", members.worded()) };
    format!(
        "{} failed to catch up with what was accepted before, {allowed} allowed{names}; {} not told to run that until maxFailures bears it, the payload changes or a person retries: kubectl clusterrollout retry {rollout} --catch-up --why REASON",
        words::members(failures),
        words::members(pending)
    )
}

fn missing_source(source: &MissingSource) -> String {
    let (name, known) = match source {
        MissingSource::Unknown { name, known } => (name, known),
        MissingSource::NotAllowed { address, allowed } => return not_allowed(address, allowed),
        MissingSource::NotForNamespace { name, namespace, allowed } => {
            let what = if namespace.is_empty() {
                "objects without a namespace".to_owned()
            } else {
                format!("namespace {namespace}")
            };
            return format!(
                "analysis.prometheus.source: \"{name}\" is not for {what} but for {}: name another source, or add it to the source's namespaces in the controller's configuration",
                words::list(allowed)
            );
        }
    };
    match (name.as_str(), known.is_empty()) {
        ("", _) => "analysis needs a Prometheus, and the controller's configuration has none: add it to prometheus.sources there".to_owned(),
        (name, true) => format!(
            "analysis.prometheus.source: \"{name}\": the controller's configuration has no prometheus.sources: add it there"
        ),
        (name, false) => format!(
            "analysis.prometheus.source: \"{name}\" is not in the controller's configuration: use {}, or add it to prometheus.sources there",
            words::list(known)
        ),
    }
}

fn not_allowed(address: &Address, allowed: &[String]) -> String {
    let fix = format!(
        "add {} to gates.allowedPrometheusOrigins there, or name a source of prometheus.sources instead",
        address.origin()
    );
    let known = match allowed {
        [] => "allows no address".to_owned(),
        allowed => format!("allows {} alone", words::list(allowed)),
    };
    format!("analysis.prometheus.address: \"{address}\": the controller's configuration {known}: {fix}")
}

fn gate(verdict: Option<Verdict>, text: &str, rollout: &str) -> String {
    match verdict {
        None | Some(Verdict::Pass) => format!("the pause is over, and measuring goes on: {text}"),
        Some(Verdict::Fail) => format!(
            "the gate has failed: {text}; rollback.mode is Manual, so no further member is touched until the payload or analysis changes, or a person acts: kubectl clusterrollout retry {rollout} --why REASON; or kubectl clusterrollout abort {rollout} --why REASON"
        ),
        Some(Verdict::Inconclusive) => {
            format!("the pause is over, and what was measured is not enough to tell: {text}; measuring goes on")
        }
        Some(Verdict::NoData) => {
            format!("the pause is over, and measuring goes on, since there was nothing to measure: {text}")
        }
    }
}

fn too_old(members: &ShortList<String>, needs: i32) -> String {
    format!(
        "the agents of {} are too old for whole objects, which need API level {needs}: {}; upgrade them, and the run goes on",
        words::members(members.len()),
        members.worded()
    )
}

/// The message about a hub that went back: how that shows, and what to do about it.
fn rewound(told: &str, rollout: &str) -> String {
    format!(
        "the hub was restored from an older backup ({told}): nothing moves and nothing is withdrawn. Bring the hub up to date, rollouts that are missing included, then have a person accept it: kubectl clusterrollout accept-hub {rollout} --why REASON"
    )
}

/// The message about a store that was lost: what is known, and what to do about it.
fn rebuilt(run: Option<&(i64, Revision)>, unknown: &ShortList<String>) -> String {
    let what =
        run.map_or_else(|| "its run".to_owned(), |(number, revision)| format!("run {number} to revision {revision}"));
    let unknown = match unknown.len() {
        0 => String::new(),
        count => format!(
            "; not heard since, so that nobody knows what they were told: {}: {}",
            words::members(count),
            unknown.worded()
        ),
    };
    format!(
        "the controller's store was lost or went back, and {what} is known from the hub and the members only: nothing moves until a person resumes, aborts or retries it{unknown}"
    )
}

/// The message about a conflict: who holds which members, and what to do about it.
fn conflict(holders: &BTreeMap<String, Vec<String>>) -> String {
    let worded: Vec<String> = holders
        .iter()
        .map(|(rollout, members)| {
            let count = words::members(members.len());
            format!("rollout {rollout} has a claim on {count}: {}", words::list_bounded(members, words::MAX_TROUBLES))
        })
        .collect();
    let remedy = match holders.keys().collect::<Vec<_>>().as_slice() {
        [one] => format!("delete rollout {one}, or take the members out of the selection of one of the two"),
        _ => "delete these rollouts, or take the members out of their selections or of this one".to_owned(),
    };
    format!("{}; {remedy}", words::list_bounded(&worded, words::MAX_CONFLICTS))
}

impl PayloadWords {
    /// The words for a payload.
    pub(crate) fn of(revision: &Revision, payload: &Payload) -> Self {
        // Of a run that was adopted nobody may know the images.
        let images = payload.workload().map(|workload| &workload.images).filter(|images| !images.is_empty());
        let fields = payload.fields().filter(|fields| !fields.set.is_empty()).map(words::fields);
        let what = images.map(words::images).or(fields).unwrap_or_else(|| format!("revision {revision}"));
        let several = payload.manifests().is_some_and(|manifests| manifests.objects.len() != 1);
        Self { workload: words::workload(payload), several, what }
    }

    /// "Deployment shop/checkout is as it was before".
    pub(crate) fn is_back(&self) -> String {
        let they_are = if self.several { "are as they were before" } else { "is as it was before" };
        format!("{} {they_are}", self.workload)
    }
}

impl ShortList<MemberTrouble> {
    /// The members as the subject of a sentence: the name of one, or how many they are.
    fn subject(&self) -> String {
        match self.first.as_slice() {
            [one] if self.total == 1 => one.name.clone(),
            _ => words::members(self.total),
        }
    }

    /// The causes after that subject: that of one alone, or each with its member's name.
    fn causes(&self) -> String {
        match self.first.as_slice() {
            [one] if self.total == 1 => one.known(words::MAX_TROUBLES * words::MAX_TROUBLE_CHARS),
            _ => self.with_causes(),
        }
    }

    /// The names, each with its cause: "m1 (no image shop:v3), m2 (its pods are refused) and 3 more".
    fn with_causes(&self) -> String {
        self.each(|member, most| format!("{} ({})", member.name, member.known(most)))
    }

    /// The names of members on their way back, with a cause where something keeps them.
    fn on_the_way(&self) -> String {
        self.each(|member, most| match member.cause.as_str() {
            "" => member.name.clone(),
            cause => format!("{} ({})", member.name, crds::shortened(cause, most)),
        })
    }

    /// The first members in words, each with so many characters for its trouble, and the number of the others.
    fn each(&self, worded: impl Fn(&MemberTrouble, usize) -> String) -> String {
        let shown = self.first.len().clamp(1, words::MAX_TROUBLES);
        let most = words::MAX_TROUBLES * words::MAX_TROUBLE_CHARS / shown;
        let worded: Vec<String> = self.first.iter().take(shown).map(|member| worded(member, most)).collect();
        words::list_of(&worded, self.total)
    }
}

/// Members and their troubles in words: "a (Progressing: 1 of 2 pods), b and 3 more".
fn troubles(members: &ShortList<MemberTrouble>) -> String {
    members.each(MemberTrouble::worded_within)
}

impl ShortList<String> {
    /// The names in words: "a, b and 12 more".
    fn worded(&self) -> String {
        words::list_of(&self.first, self.total)
    }
}

impl MemberTrouble {
    /// The cause of the member's wait or failure: as it is known, or else what its agent says of it.
    pub(crate) fn cause(&self) -> &str {
        if self.cause.is_empty() { &self.message } else { &self.cause }
    }

    /// The cause in so many characters, or what else is known.
    fn known(&self, most: usize) -> String {
        match (self.outcome, self.cause()) {
            (None, _) => UNANSWERED.to_owned(),
            (Some(ReportOutcome::Healthy), _) => "healthy, but not for long enough yet".to_owned(),
            (Some(outcome), "") => outcome.as_str().to_owned(),
            (Some(_), cause) => crds::shortened(cause, most),
        }
    }

    /// The member with what its agent says: "m1 (Refused: no such kind)".
    pub(crate) fn worded(&self) -> String {
        self.worded_within(words::MAX_TROUBLES * words::MAX_TROUBLE_CHARS)
    }

    fn worded_within(&self, most: usize) -> String {
        let said = crds::shortened(&self.message, most);
        match self.outcome {
            None => format!("{} ({UNANSWERED})", self.name),
            Some(outcome) if said.is_empty() => format!("{} ({})", self.name, outcome.as_str()),
            Some(outcome) => format!("{} ({}: {said})", self.name, outcome.as_str()),
        }
    }
}
