//! The key layout of the store. Names are DNS labels and UIDs are UUIDs, so a slash is a safe separator.
//!
//! | key | value |
//! |---|---|
//! | `meta/format` | the format of the records, a number in every release |
//! | `meta/epoch` | the epoch of this store, a number |
//! | `meta/recovery` | `RecoveryRecord`: the cause and progress of the latest recovery |
//! | `meta/hub` | `HubRecord`: whether the hub was restored, and how often users accepted a restore |
//! | `meta/rewind` | `RewindEvidence`: a store rewind that the leader has not handled yet |
//! | `rollouts/<uid>/header`, `/plan` | `Header`, `Plan` |
//! | `rollouts/<uid>/history` | list of `RunHistoryEntry`: the rollout's finished runs |
//! | `rollouts/<uid>/payloads/<revision>` | `Payload` of a past run or of the accepted revision |
//! | `rollouts/<uid>/members/<member>` | `MemberRecord` |
//! | `artifacts/<uid>/<hash>/<index>` | one chunk of a `ManifestBundle` |
//! | `assignments/<member>/<rollout>` | `RolloutAssignmentSpec`; its fence's generation is a revision (see below) |
//! | `reports/<member>/<rollout>` | `Report` |
//! | `clusters/<member>/info` | `AgentInfo` |
//! | `clusters/<member>/reach` | `ReachabilityRecord` |
//! | `clusters/<member>/upload` | the epoch in which the member finished uploading its assignments |
//! | `clusters/<member>/ahead` | `AheadRecord`: the member holds an assignment that this store never issued |
//! | `clusters/<member>/binding` | `BindingRecord`: the cluster that the member is bound to |
//! | `clusters/<member>/seen` | `ObservedCluster`: the cluster that an agent of the member last reached |
//! | `clusters/<member>/problem` | `AgentProblem`: the error that blocks the member's agent |
//! | `enrollments/<member>` | `EnrollmentRecord`: the time and key of the member's last enrollment |
//! | `uploads/<member>/<rollout>` | `RolloutAssignment` uploaded by the member, until it is processed |
//! | `meta/claims` | no content; written with every change to claims, so that its revision orders them |
//! | `claims/<uid>` | `ClaimsRecord`: the objects that the rollout may change, by member |
//! | `retained/<uid>/<member>` | `RetainedState`: the previous state that a deleted rollout left |
//! | `rejections/<uid>` | `Rejections`: the quarantine and the failures that a deleted rollout left |
//! | `samples/<uid>/<fact>/<member>` | `Fact` of a gate, under the text of its `FactKey` |
//! | `outbox/<uid>/<number>` | `OutboxRecord`: the undelivered notifications of a decision |
//! | `journal/…` | the history; `journal-files/…` and `journal-ends/…` are the store's indexes of it |
//! | `decisions/<uid>/<number>` | `DecisionRecord`; the number has 12 digits so that keys sort |
//!
//! The generation of an assignment's fence is the store revision at which the assignment's key last changed.
//!
//! The key of a fact has `-` in place of the member if the metric is measured once for all members.

use crds::Revision;
use rollout_core::{FactKey, MemberName};

/// The key of the format number.
pub(crate) const FORMAT: &str = "meta/format";
/// The key of the epoch.
pub(crate) const EPOCH: &str = "meta/epoch";
/// The key of the recovery record.
pub(crate) const RECOVERY: &str = "meta/recovery";
/// The key of the record that tracks hub restores.
pub(crate) const HUB: &str = "meta/hub";
/// The key of the evidence of a store rewind.
pub(crate) const REWIND: &str = "meta/rewind";
/// The key that every change to claims writes.
pub(crate) const CLAIMS_VERSION: &str = "meta/claims";
/// The prefix of all assignments.
pub(crate) const ASSIGNMENTS: &str = "assignments/";
/// The prefix of the alerts that formats 1 and 2 received through a webhook.
pub(crate) const OBSOLETE_ALERTS: &str = "alerts/";
/// The prefix of all decisions.
pub(crate) const DECISIONS: &str = "decisions/";

/// Placeholder for keys without a member. `-` is not a valid name.
const NO_MEMBER: &str = "-";

/// The prefix of the store's journal records and indexes.
const JOURNAL: &str = "journal";

/// Bounds that sort directly after all `decisions/…` and `journal/…` keys, because `0` follows `/` in ASCII. No key
/// lies in between.
const AFTER_DECISIONS: &str = "decisions0";
const AFTER_JOURNAL: &str = "journal0";

/// A parsed key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Key<'a> {
    Format,
    Epoch,
    Recovery,
    Rewind,
    Hub,
    Header { uid: &'a str },
    Plan { uid: &'a str },
    History { uid: &'a str },
    Payload { uid: &'a str, revision: &'a str },
    ArtifactChunk,
    Member { uid: &'a str, member: &'a str },
    Assignment { member: &'a str, rollout: &'a str },
    Report { member: &'a str, rollout: &'a str },
    Info { member: &'a str },
    Reachability { member: &'a str },
    UploadComplete { member: &'a str },
    Ahead { member: &'a str },
    Problem { member: &'a str },
    Binding { member: &'a str },
    ObservedCluster { member: &'a str },
    Enrollment { member: &'a str },
    UploadedAssignment { member: &'a str, rollout: &'a str },
    ClaimsVersion,
    Claims { uid: &'a str },
    Retained { uid: &'a str, member: &'a str },
    Rejections { uid: &'a str },
    Fact { uid: &'a str, key: FactKey },
    ObsoleteAlert,
    Outbox,
    Decision { uid: &'a str, number: u64 },
    Journal,
}

/// Returns the key after which a full scan continues, given the last key read. Skips decisions and the journal, which
/// are only read on user request.
pub(crate) fn skip_history(key: String) -> String {
    match key.as_str() {
        key if key.starts_with(DECISIONS) => AFTER_DECISIONS.to_owned(),
        key if key.starts_with(JOURNAL) => AFTER_JOURNAL.to_owned(),
        _ => key,
    }
}

impl<'a> Key<'a> {
    /// Parses a key. Returns `None` for an unknown key, such as one from a newer release.
    pub fn parse(key: &'a str) -> Option<Self> {
        if key.starts_with(JOURNAL) {
            return Some(Self::Journal);
        }
        let parts: Vec<&str> = key.split('/').collect();
        Some(match parts.as_slice() {
            ["meta", "format"] => Self::Format,
            ["meta", "epoch"] => Self::Epoch,
            ["meta", "recovery"] => Self::Recovery,
            ["meta", "rewind"] => Self::Rewind,
            ["meta", "hub"] => Self::Hub,
            ["rollouts", uid, "header"] => Self::Header { uid },
            ["rollouts", uid, "plan"] => Self::Plan { uid },
            ["rollouts", uid, "history"] => Self::History { uid },
            ["rollouts", uid, "payloads", revision] => Self::Payload { uid, revision },
            ["rollouts", uid, "members", member] => Self::Member { uid, member },
            ["artifacts", _, _, _] => Self::ArtifactChunk,
            ["assignments", member, rollout] => Self::Assignment { member, rollout },
            ["reports", member, rollout] => Self::Report { member, rollout },
            ["clusters", member, "info"] => Self::Info { member },
            ["clusters", member, "reach"] => Self::Reachability { member },
            ["clusters", member, "upload"] => Self::UploadComplete { member },
            ["clusters", member, "ahead"] => Self::Ahead { member },
            ["clusters", member, "binding"] => Self::Binding { member },
            ["clusters", member, "seen"] => Self::ObservedCluster { member },
            ["clusters", member, "problem"] => Self::Problem { member },
            ["enrollments", member] => Self::Enrollment { member },
            ["uploads", member, rollout] => Self::UploadedAssignment { member, rollout },
            ["meta", "claims"] => Self::ClaimsVersion,
            ["claims", uid] => Self::Claims { uid },
            ["retained", uid, member] => Self::Retained { uid, member },
            ["rejections", uid] => Self::Rejections { uid },
            ["samples", uid, fact, member] => {
                let member = (*member != NO_MEMBER).then(|| MemberName::from(*member));
                Self::Fact { uid, key: FactKey::decode(fact, member)? }
            }
            ["alerts", _] => Self::ObsoleteAlert,
            ["outbox", _, _] => Self::Outbox,
            ["decisions", uid, number] => Self::Decision { uid, number: number.parse().ok()? },
            _ => return None,
        })
    }
}

pub(crate) fn header(uid: &str) -> String {
    format!("rollouts/{uid}/header")
}

pub(crate) fn plan(uid: &str) -> String {
    format!("rollouts/{uid}/plan")
}

pub(crate) fn history(uid: &str) -> String {
    format!("rollouts/{uid}/history")
}

pub(crate) fn payloads_of(uid: &str) -> String {
    format!("rollouts/{uid}/payloads/")
}

pub(crate) fn payload(uid: &str, revision: &Revision) -> String {
    format!("rollouts/{uid}/payloads/{revision}")
}

pub(crate) fn artifacts_of(uid: &str) -> String {
    format!("artifacts/{uid}/")
}

pub(crate) fn artifact(uid: &str, hash: &str) -> String {
    format!("artifacts/{uid}/{hash}/")
}

pub(crate) fn member(uid: &str, member: &str) -> String {
    format!("rollouts/{uid}/members/{member}")
}

pub(crate) fn assignment(member: &str, rollout: &str) -> String {
    format!("{ASSIGNMENTS}{member}/{rollout}")
}

pub(crate) fn report(member: &str, rollout: &str) -> String {
    format!("reports/{member}/{rollout}")
}

pub(crate) fn info(member: &str) -> String {
    format!("clusters/{member}/info")
}

pub(crate) fn reachability(member: &str) -> String {
    format!("clusters/{member}/reach")
}

pub(crate) fn upload_complete(member: &str) -> String {
    format!("clusters/{member}/upload")
}

pub(crate) fn ahead(member: &str) -> String {
    format!("clusters/{member}/ahead")
}

pub(crate) fn binding(member: &str) -> String {
    format!("clusters/{member}/binding")
}

pub(crate) fn observed_cluster(member: &str) -> String {
    format!("clusters/{member}/seen")
}

pub(crate) fn problem(member: &str) -> String {
    format!("clusters/{member}/problem")
}

pub(crate) fn enrollment(member: &str) -> String {
    format!("enrollments/{member}")
}

pub(crate) fn uploaded_assignment(member: &str, rollout: &str) -> String {
    format!("uploads/{member}/{rollout}")
}

pub(crate) fn claims(uid: &str) -> String {
    format!("claims/{uid}")
}

pub(crate) fn rejections(uid: &str) -> String {
    format!("rejections/{uid}")
}

pub(crate) fn retained(uid: &str, member: &str) -> String {
    format!("retained/{uid}/{member}")
}

pub(crate) fn samples_of(uid: &str) -> String {
    format!("samples/{uid}/")
}

pub(crate) fn fact(uid: &str, key: &FactKey) -> String {
    format!("samples/{uid}/{}/{}", key.encode(), key.member().map_or(NO_MEMBER, MemberName::as_str))
}

pub(crate) fn outbox(uid: &str, decision: u64) -> String {
    format!("outbox/{uid}/{decision:012}")
}

pub(crate) fn decisions_of(uid: &str) -> String {
    format!("{DECISIONS}{uid}/")
}

pub(crate) fn decision(uid: &str, number: u64) -> String {
    format!("{DECISIONS}{uid}/{number:012}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metric_key(member: Option<&str>) -> FactKey {
        let name = rollout_core::SeriesName::new("success-rate", None);
        FactKey::Series(rollout_core::SeriesKey::new(name, member.map(MemberName::from).as_ref()))
    }

    #[test]
    fn keys_round_trip() {
        let cases = [
            (FORMAT.to_owned(), Key::Format),
            (EPOCH.to_owned(), Key::Epoch),
            (RECOVERY.to_owned(), Key::Recovery),
            (REWIND.to_owned(), Key::Rewind),
            (upload_complete("m"), Key::UploadComplete { member: "m" }),
            (ahead("m"), Key::Ahead { member: "m" }),
            (binding("m"), Key::Binding { member: "m" }),
            (observed_cluster("m"), Key::ObservedCluster { member: "m" }),
            (problem("m"), Key::Problem { member: "m" }),
            (enrollment("m"), Key::Enrollment { member: "m" }),
            (uploaded_assignment("m", "r"), Key::UploadedAssignment { member: "m", rollout: "r" }),
            (header("u"), Key::Header { uid: "u" }),
            (plan("u"), Key::Plan { uid: "u" }),
            (history("u"), Key::History { uid: "u" }),
            (payload("u", &Revision("7a".into())), Key::Payload { uid: "u", revision: "7a" }),
            (member("u", "m"), Key::Member { uid: "u", member: "m" }),
            (assignment("m", "r"), Key::Assignment { member: "m", rollout: "r" }),
            (report("m", "r"), Key::Report { member: "m", rollout: "r" }),
            (info("m"), Key::Info { member: "m" }),
            (reachability("m"), Key::Reachability { member: "m" }),
            (claims("u"), Key::Claims { uid: "u" }),
            (fact("u", &metric_key(Some("m"))), Key::Fact { uid: "u", key: metric_key(Some("m")) }),
            (fact("u", &metric_key(None)), Key::Fact { uid: "u", key: metric_key(None) }),
            (retained("u", "m"), Key::Retained { uid: "u", member: "m" }),
            (outbox("u", 7), Key::Outbox),
            (decision("u", 7), Key::Decision { uid: "u", number: 7 }),
        ];
        for (text, key) in cases {
            assert_eq!(Key::parse(&text), Some(key), "{text}");
        }
        assert_eq!(Key::parse("of/a/newer/release"), None);
    }

    #[test]
    fn decisions_sort_by_number() {
        assert!(decision("u", 9) < decision("u", 10));
    }
}
