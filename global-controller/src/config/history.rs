//! The section `store.history`: for how long, and in how many bytes, the past is kept.

use std::time::Duration;

use federated_store::{EtcdConfig, JournalLimits};
use serde::Deserialize;

use super::Problems;

/// A decade: beyond it the number is a mistake.
const MAX_DAYS: u32 = 3660;
/// A TiB, for the same reason.
const MAX_MEBIBYTES: u32 = 1 << 20;
const DAY: Duration = Duration::from_hours(24);

/// The section as it is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Section {
    /// Days for which runs, decisions and curves are kept.
    days: Option<u32>,
    /// Days for which each single measurement is kept.
    detail_days: Option<u32>,
    /// MiB on the disk of each replica, or in the etcd.
    max_mebibytes: Option<u32>,
}

/// The limits that the section asks for. An etcd has a tenth of the bytes: once it is full it refuses every write.
pub(super) fn check(section: Section, has_etcd: bool, problems: &mut Problems) -> JournalLimits {
    let Section { days, detail_days, max_mebibytes } = section;
    let mut within = |field: &str, found: Option<u32>, most: u32| {
        let fits = found.is_none_or(|found| (1..=most).contains(&found));
        problems.require(fits, &format!("store.history.{field}"), || format!("must be from 1 to {most}"));
    };
    within("days", days, MAX_DAYS);
    within("detailDays", detail_days, MAX_DAYS);
    within("maxMebibytes", max_mebibytes, MAX_MEBIBYTES);
    let default = JournalLimits::default();
    let lasting = days.map_or(default.lasting, |days| DAY * days);
    JournalLimits {
        lasting,
        brief: detail_days.map_or(default.brief, |days| DAY * days).min(lasting),
        bytes: match max_mebibytes {
            Some(mebibytes) => u64::from(mebibytes) << 20,
            None if has_etcd => EtcdConfig::JOURNAL_BYTES,
            None => default.bytes,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_etcd_gets_less_unless_somebody_says_otherwise() {
        let limits = |text: &str, has_etcd| {
            let mut problems = Problems::default();
            let limits = check(crds::yaml::from_str(text).unwrap_or_default(), has_etcd, &mut problems);
            problems.into_result(limits).map_err(|error| error.to_string())
        };
        assert_eq!(limits("{}", false), Ok(JournalLimits::default()));
        assert_eq!(limits("{}", true).map(|limits| limits.bytes), Ok(200 << 20));
        assert_eq!(limits("{maxMebibytes: 500}", true).map(|limits| limits.bytes), Ok(500 << 20));
        assert_eq!(limits("{days: 7}", false).map(|limits| limits.brief), Ok(DAY * 7));
        let refused = limits("{days: 0}", false).unwrap_err();
        assert!(refused.contains("store.history.days") && refused.contains("from 1 to 3660"), "{refused}");
    }
}
