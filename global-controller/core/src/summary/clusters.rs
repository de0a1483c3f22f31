//! The members that need attention, the worst first.

use std::collections::BTreeSet;

use crds::{ClusterStatus, ReportOutcome};

use super::{MAX_CLUSTERS_IN_STATUS, View};
use crate::campaign::Which;
use crate::claims::Footing;
use crate::plan::{Order, order};
use crate::returns::Way;
use crate::tally::Place;
use crate::waiting::UNANSWERED;
use crate::{MemberTrouble, Run, ShortList, Stage, words};

/// Characters that the schema allows the message of one member.
const MAX_CLUSTER_MESSAGE_CHARS: usize = 512;

pub(super) fn needing_attention(view: &View<'_>) -> Vec<ClusterStatus> {
    let (state, inputs) = (view.state(), view.inputs());
    let mut list = List::default();
    for member in &view.drifted {
        list.troubled(member.outcome.map_or("", ReportOutcome::as_str), member);
    }
    add_troubled(view, &mut list);
    if let Some(rollout) = inputs.desired.rollout() {
        let Order { members, missing } = order(rollout, &inputs.members);
        list.named(&missing, "TargetMissing", "named in targetClusters, but there is no such MemberCluster");
        for (holder, names) in &Footing::of(rollout, &members, &inputs.claims).contested {
            let text = format!("rollout {holder} has a claim on it; it is left out until that is released");
            list.named(names, "Conflicted", &text);
        }
    }
    list.named(
        &view.picture.returning_names(Way::Owed).first,
        "Unreachable",
        "its agent is silent; owed the return to what it ran before",
    );
    add_silent(view, &mut list);
    list.named(&latest(view, Place::Cordoned), "Cordoned", "kept out of new waves; owed the revision");
    list.named(&both(view, Place::TooOld), "AgentTooOld", "its agent is too old: upgrade it");
    for (word, place) in [("PodDeletionByOwner", Place::AwaitingOwner), ("Progressing", Place::Applying)] {
        for which in [Which::Latest, Which::CatchUp] {
            list.all_troubled(word, &view.picture.troubles(which, place));
        }
    }
    for name in state.skipped() {
        list.add(name, "Skipped", &skipped(view, name));
    }
    let (late_back, late_held) = view.late_members();
    for name in view.given_back().into_iter().chain(late_back) {
        list.add(name, "Returned", &returned(view, name));
    }
    list.named(&late_held, "Owed", "owed the accepted revision; the catch-up holds");
    list.named(&latest(view, Place::Unheard), "Unknown", "not heard by this leader yet");
    list.named(&view.picture.returning_names(Way::Unheard).first, "Unknown", "not heard by this leader yet");
    add_unobserved(view, &mut list);
    for name in view.partial() {
        list.add(name, "Partial", &partial(view, name));
    }
    list.clusters
}

/// The members that need attention, each once: the first that is said of it counts. The list is a map by name for the
/// API server, which refuses a status with a name twice. One whose `MemberCluster` was deleted is that, as long as the
/// state has not followed: missing, and silent.
#[derive(Default)]
struct List {
    clusters: Vec<ClusterStatus>,
    seen: BTreeSet<String>,
}

impl List {
    fn add(&mut self, name: &str, state: &str, message: &str) {
        if self.clusters.len() < MAX_CLUSTERS_IN_STATUS && self.seen.insert(name.to_owned()) {
            let message = words::bounded(message, MAX_CLUSTER_MESSAGE_CHARS);
            self.clusters.push(ClusterStatus { name: name.to_owned(), state: state.to_owned(), message });
        }
    }

    fn named<T: AsRef<str>>(&mut self, names: &[T], state: &str, message: &str) {
        for name in names {
            self.add(name.as_ref(), state, message);
        }
    }

    fn all_troubled(&mut self, state: &str, members: &ShortList<MemberTrouble>) {
        members.first.iter().for_each(|member| self.troubled(state, member));
    }

    fn troubled(&mut self, state: &str, trouble: &MemberTrouble) {
        let outcome = trouble.outcome.map_or(UNANSWERED, ReportOutcome::as_str);
        let message = match trouble.message.as_str() {
            "" => outcome.to_owned(),
            said if outcome == state => said.to_owned(),
            said => format!("{outcome}: {said}"),
        };
        self.add(&trouble.name, state, &message);
    }
}

fn latest(view: &View<'_>, place: Place) -> Vec<String> {
    view.picture.names(Which::Latest, place).first
}

fn both(view: &View<'_>, place: Place) -> Vec<String> {
    view.picture.names(Which::Latest, place).and(view.picture.names(Which::CatchUp, place)).first
}

/// Members with whom something is the matter that keeps others, the worst first.
fn add_troubled(view: &View<'_>, list: &mut List) {
    let picture = &view.picture;
    let mut add = |state: &str, members: ShortList<MemberTrouble>| list.all_troubled(state, &members);
    add("Failed", picture.returning(Way::Overdue));
    for (state, place) in [
        ("DeadlinePassed", Place::Overdue),
        ("MemberFailed", Place::Sick),
        ("WorkloadMissing", Place::Missing),
        ("Refused", Place::Refused),
        ("OwnedByGit", Place::OwnedByGit),
    ] {
        add(state, picture.troubles(Which::Latest, place));
    }
    for (state, place) in [
        ("DeadlinePassed", Place::Overdue),
        ("WorkloadMissing", Place::Missing),
        ("Refused", Place::Refused),
        ("OwnedByGit", Place::OwnedByGit),
    ] {
        add(state, picture.troubles(Which::CatchUp, place));
    }
    add("Unhealthy", picture.troubles(Which::Latest, Place::Unhealthy));
    add("Returning", picture.returning(Way::Returning));
    add("Returning", picture.troubles(Which::Latest, Place::GoingBack));
}

fn add_silent(view: &View<'_>, list: &mut List) {
    let Some(tally) = view.picture.tally(Which::Latest) else { return };
    let mut silent = tally.roster.names(Place::SilentAssigned);
    silent.extend(tally.roster.names(Place::SilentUnassigned));
    let borne = |run: &Run| run.stage == Stage::Succeeded || silent.len() <= run.limits.unreachable;
    if view.state().run().is_some_and(borne) {
        let owed: BTreeSet<&String> = view.owed().into_iter().collect();
        let names: Vec<&String> = silent.iter().filter(|name| owed.contains(name)).collect();
        list.named(&names, "Owed", "its agent is silent; owed the revision, which it gets when it is heard again");
    }
    list.named(&silent, "Unreachable", "its agent is silent");
}

fn add_unobserved(view: &View<'_>, list: &mut List) {
    // Those who catch up with what was accepted before are no matter of the latest run any more.
    let catches_up = |name: &String| view.state().catch_up.as_ref().is_some_and(|one| one.members.contains(name));
    let all = |which, place| view.picture.tally(which).map(|tally| tally.roster.names(place)).unwrap_or_default();
    let waiting = |which| [Place::Unasked, Place::Unobserved].map(|place| all(which, place)).concat();
    let mut names = waiting(Which::Latest);
    names.retain(|name| !catches_up(name));
    names.extend(waiting(Which::CatchUp));
    list.named(&names, "Observing", "has not reported what is running yet");
}

/// The words for a member that is left out: the workload may have come since, too late for this run.
fn skipped(view: &View<'_>, name: &str) -> String {
    let report = view.inputs().report(name).map(|(_, report)| report);
    match report {
        Some(report) if report.outcome == ReportOutcome::Observed => {
            "has the workload by now; gets the accepted revision after the run".to_owned()
        }
        Some(report) => format!("{}; left out, since ifMissing is Skip", report.message),
        None => "had no such workload when last asked; left out, since ifMissing is Skip".to_owned(),
    }
}

/// The words for a member that is healthy, while a partition keeps old pods: a person has set that, so it comes last.
fn partial(view: &View<'_>, name: &str) -> String {
    let said = view.inputs().report(name).map(|(_, report)| report.message.as_str());
    said.unwrap_or("healthy, and the partition keeps pods of an older template").to_owned()
}

/// The words for a member that is back. One that is still on its way is listed as such already.
fn returned(view: &View<'_>, name: &str) -> String {
    let images =
        view.state().members.get(name).and_then(|record| record.previous.as_ref()).map(|previous| &previous.images);
    let images: Vec<String> = images.into_iter().flatten().map(|(name, image)| format!("{name}={image}")).collect();
    let which = if images.is_empty() { String::new() } else { format!(": {}", words::list(&images)) };
    format!("runs again what it ran before{which}")
}
