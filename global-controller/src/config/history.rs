//! The `store.history` section: retention time and size limit of the history.

use std::time::Duration;

use serde::Deserialize;
use store::{EtcdConfig, JournalLimits};

use super::Problems;

/// Ten years. A larger value is assumed to be a mistake.
const MAX_DAYS: u32 = 3660;
/// 1 TiB. A larger value is assumed to be a mistake.
const MAX_MEBIBYTES: u32 = 1 << 20;
const DAY: Duration = Duration::from_hours(24);

/// The raw section.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Section {
    /// Retention of runs, decisions and metric series, in days.
    days: Option<u32>,
    /// Retention of cluster changes and individual measurements, in days.
    detail_days: Option<u32>,
    /// Size limit in MiB, on each replica's disk or in etcd.
    max_mebibytes: Option<u32>,
}

/// Validates the section and returns the limits. The default size for etcd is a tenth of the embedded store's, because
/// a full etcd rejects all writes.
pub(super) fn validate(section: Section, has_etcd: bool, problems: &mut Problems) -> JournalLimits {
    let Section { days, detail_days, max_mebibytes } = section;
    let mut check_range = |field: &str, value: Option<u32>, max: u32| {
        let is_valid = value.is_none_or(|value| (1..=max).contains(&value));
        problems.require(is_valid, &format!("store.history.{field}"), || format!("must be from 1 to {max}"));
    };
    check_range("days", days, MAX_DAYS);
    check_range("detailDays", detail_days, MAX_DAYS);
    check_range("maxMebibytes", max_mebibytes, MAX_MEBIBYTES);
    let default = JournalLimits::default();
    let long_retention = days.map_or(default.long_retention, |days| DAY * days);
    JournalLimits {
        long_retention,
        short_retention: detail_days.map_or(default.short_retention, |days| DAY * days).min(long_retention),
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
    fn etcd_has_smaller_default_size_limit() {
        let limits = |text: &str, has_etcd| {
            let mut problems = Problems::default();
            let limits = validate(crds::yaml::from_str(text).unwrap_or_default(), has_etcd, &mut problems);
            problems.into_result(limits).map_err(|error| error.to_string())
        };
        assert_eq!(limits("{}", false), Ok(JournalLimits::default()));
        assert_eq!(limits("{}", true).map(|limits| limits.bytes), Ok(200 << 20));
        assert_eq!(limits("{maxMebibytes: 500}", true).map(|limits| limits.bytes), Ok(500 << 20));
        assert_eq!(limits("{days: 7}", false).map(|limits| limits.short_retention), Ok(DAY * 7));
        let error = limits("{days: 0}", false).unwrap_err();
        assert!(error.contains("store.history.days") && error.contains("from 1 to 3660"), "{error}");
    }
}
