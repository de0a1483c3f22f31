//! The names that Kubernetes gives to the pods of a workload, and what a name shows about its workload (rules 26 and 100).

use std::borrow::Cow;
use std::sync::LazyLock;

use crds::{MeasuredWorkload, PodGroup, WorkloadKind};

/// The random suffix of a generated name, from `rand.String` in Kubernetes. It has no vowels.
const SUFFIX: &str = "[b-df-hj-np-tv-xz24-9]{5}";
/// One character of a `pod-template-hash`, which encodes the decimal digits of a 32-bit number.
const HASH_CHAR: &str = "[4-9bcdf]";
/// The characters that [`HASH_CHAR`] matches.
const HASH_CHARS: &str = "456789bcdf";
/// The lengths of a hash. One in 400,000 is shorter, but allowing that would make `shop` match the pods of `shop-db`.
const HASH_LENGTHS: [usize; 2] = [5, 10];
/// The length at which the API server cuts `generateName`.
const MAX_PREFIX_LENGTH: usize = 58;

/// Returns a regular expression for the names of a workload's pods, or `None` if the names do not identify it.
pub fn pod_name_pattern(MeasuredWorkload { kind, name, .. }: &MeasuredWorkload) -> Option<String> {
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)) {
        return None;
    }
    let room = MAX_PREFIX_LENGTH.saturating_sub(name.len() + 1);
    let ending = match kind.as_str() {
        "StatefulSet" => "[0-9]+".into(),
        "DaemonSet" | "CloneSet" if room > 0 => SUFFIX.into(),
        "Deployment" | "Rollout" => replica_set_ending(room)?,
        "KnativeService" => {
            format!("[0-9]{{5}}-deployment-{}", replica_set_ending(room.saturating_sub("00001-deployment-".len()))?)
                .into()
        }
        _ => return None,
    };
    Some([&name.replace('.', "[.]"), "-", &ending].concat())
}

/// Like [`pod_name_pattern`], for some pods of the workload. An agent has reported the group, so its IDs are checked.
pub(crate) fn pod_group_pattern(workload: &MeasuredWorkload, group: &PodGroup) -> Option<String> {
    pod_name_pattern(workload)?;
    let room = MAX_PREFIX_LENGTH.saturating_sub(workload.name.len() + 1);
    let mut endings = Vec::new();
    for id in group.ids.iter().take(PodGroup::MAX_IDS) {
        if id.len() > HASH_LENGTHS[1] || !id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return None;
        }
        let prefix = format!("{id}-");
        endings.push(if workload.kind == "StatefulSet" { id.clone() } else { format!("{prefix:.room$}{SUFFIX}") });
    }
    Some(format!("{}-({})", workload.name.replace('.', "[.]"), endings.join("|")))
}

/// Returns the pattern of the hash and the suffix, if `room` characters are left for the hash and its hyphen.
fn replica_set_ending(room: usize) -> Option<Cow<'static, str>> {
    // Nearly every query of every member has this one.
    static UNCUT: LazyLock<String> = LazyLock::new(|| whole_hash() + SUFFIX);
    match room {
        0 => None,
        _ if room > HASH_LENGTHS[1] => Some(UNCUT.as_str().into()),
        _ => Some(format!("({}|{HASH_CHAR}{{{room}}}){SUFFIX}", whole_hash()).into()),
    }
}

/// Returns the pattern of a hash that is not cut, with its hyphen.
fn whole_hash() -> String {
    let [shortest, longest] = HASH_LENGTHS;
    format!("{HASH_CHAR}{{{shortest},{longest}}}-")
}

/// The workload that a pod's name shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodOwner<'a> {
    /// The kind whose pods have such names. Those of an Argo `Rollout` are like a Deployment's, and a Job's like a `DaemonSet`'s.
    pub kind: WorkloadKind,
    /// The name of the workload.
    pub name: &'a str,
    /// The hash of the pod template, if the name has enough of it to tell templates apart.
    pub template: Option<&'a str>,
}

impl<'a> PodOwner<'a> {
    /// The label that [`Self::add_label`] adds.
    pub const LABEL: &'static str = "pod_prefix";

    /// Returns a query that gives each series of `query` the part of its pod's name that it shares with the other replicas.
    pub fn add_label(query: &str, pod_label: &str) -> String {
        let label = Self::LABEL;
        let ordinal = format!(r#"label_replace({query}, "{label}", "${{1}}#", "{pod_label}", "(.+)-[0-9]+")"#);
        format!(r#"label_replace({ordinal}, "{label}", "$1", "{pod_label}", "(.+-|.{{{MAX_PREFIX_LENGTH}}}){SUFFIX}")"#)
    }

    /// Reads the value of [`Self::LABEL`]. Returns `None` if no workload can have such pods.
    pub fn parse(prefix: &'a str) -> Option<Self> {
        let is_hash = |text: &str| text.len() <= HASH_LENGTHS[1] && text.chars().all(|char| HASH_CHARS.contains(char));
        let (kind, name, template) = if let Some(name) = prefix.strip_suffix('#') {
            (WorkloadKind::StatefulSet, name, None)
        } else if let Some(whole) = prefix.strip_suffix('-') {
            match whole.rsplit_once('-').filter(|(_, hash)| hash.len() >= HASH_LENGTHS[0] && is_hash(hash)) {
                Some((name, hash)) => (WorkloadKind::Deployment, name, Some(hash)),
                None if is_scheduled_job(whole) => return None,
                None => (WorkloadKind::DaemonSet, whole, None),
            }
        } else {
            // The API server has cut the hash. Three characters of it would be the same for two of 40 templates.
            match prefix.rsplit_once('-').filter(|(_, hash)| is_hash(hash)) {
                Some((name, hash)) => (WorkloadKind::Deployment, name, Some(hash).filter(|hash| hash.len() > 3)),
                None if prefix.len() == MAX_PREFIX_LENGTH => (WorkloadKind::Deployment, prefix, None),
                None => return None,
            }
        };
        name.split('.').all(crds::is_dns_part).then_some(Self { kind, name, template })
    }
}

/// Returns whether a name ends like that of a `CronJob`'s run, with its time in Unix minutes.
fn is_scheduled_job(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(_, time)| time.len() == 8 && time.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group_pattern(kind: &str, name: &str, ids: &[&str]) -> Option<String> {
        let workload = MeasuredWorkload { kind: kind.into(), namespace: "shop".into(), name: name.into() };
        pod_group_pattern(&workload, &PodGroup { count: 1, ids: ids.iter().map(ToString::to_string).collect() })
    }

    #[test]
    fn rule_90_pod_group_is_selected_by_hashes_or_ordinals() {
        let expected = format!("a[.]b-(5d4f8-{SUFFIX}|66b7c-{SUFFIX})");
        assert_eq!(group_pattern("Deployment", "a.b", &["5d4f8", "66b7c"]), Some(expected));
        assert_eq!(group_pattern("StatefulSet", "db", &["9", "10"]).as_deref(), Some("db-(9|10)"));
    }

    #[test]
    fn rule_90_long_name_cuts_the_hash_of_a_pod_group() {
        for (length, kept) in [(46, Some("5d4f866b7c-")), (47, Some("5d4f866b7c")), (52, Some("5d4f8")), (57, None)] {
            let name = "a".repeat(length);
            let expected = kept.map(|kept| format!("{name}-({kept}{SUFFIX})"));
            assert_eq!(group_pattern("Deployment", &name, &["5d4f866b7c"]), expected);
        }
    }

    #[test]
    fn rule_90_reported_id_cannot_inject_a_query() {
        for id in [".*", "a|b", "\"} or up{", "a\\", "a\n", "5d4f866b7c4"] {
            for kind in ["Deployment", "StatefulSet"] {
                assert_eq!(group_pattern(kind, "shop", &["4", id]), None, "{id}");
            }
        }
    }

    #[test]
    fn rule_100_pod_name_shows_its_workload_and_template() {
        use WorkloadKind::{DaemonSet, Deployment, StatefulSet};
        let [long, longer, cut] = [51, 55, 58].map(|length| "a".repeat(length));
        for (prefix, kind, name, template) in [
            ("cart-7d9c8b6f54-", Deployment, "cart", Some("7d9c8b6f54")),
            ("cart-7b9c5-58d6f-", Deployment, "cart-7b9c5", Some("58d6f")),
            ("cart-db-", DaemonSet, "cart-db", None),
            ("ledger#", StatefulSet, "ledger", None),
            (&format!("{long}-7d9c8b"), Deployment, &long, Some("7d9c8b")),
            (&format!("{longer}-7d"), Deployment, &longer, None),
            (&cut, Deployment, &cut, None),
        ] {
            assert_eq!(PodOwner::parse(prefix), Some(PodOwner { kind, name, template }), "{prefix}");
        }
        for prefix in ["", "-", "#", "a\"}-7d9c8b6f54-", "A-7d9c8b6f54-", "name-without-hash", "backup-29991234-"] {
            assert_eq!(PodOwner::parse(prefix), None, "{prefix}");
        }
    }
}
