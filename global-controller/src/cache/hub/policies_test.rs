//! Tests for reading policies and computing their windows.

use rollout_core::{TimeDelta, Timestamp};
use serde_json::{Value, json};

use super::*;
use crate::cache::bus::DirtySet;
use crate::cache::changes::ChangeTracker;
use crate::testing::environment::unsynced_caches;
use crate::testing::objects::checkout;

fn metadata() -> ObjectMeta {
    ObjectMeta { name: Some("p".to_owned()), ..ObjectMeta::default() }
}

fn parse(spec: &Value) -> Result<HubPolicy, Problem> {
    HubPolicy::parse(&metadata(), &spec.to_string())
}

/// Converts a UTC time in 2027, such as `03-28T01:00`.
fn at(time: &str) -> Timestamp {
    Timestamp::from_millis(format!("2027-{time}:00Z").parse::<jiff::Timestamp>().unwrap().as_millisecond())
}

fn window(kind: &str, schedule: &str, duration: &str, zone: &str) -> Value {
    json!({"kind": kind, "schedule": schedule, "duration": duration, "timeZone": zone})
}

fn computed(windows: &[Value], now: &str) -> HubPolicy {
    parse(&json!({"windows": windows})).unwrap().extended(at(now))
}

/// Asserts the first closed periods, as `start/end` in UTC.
#[track_caller]
fn assert_closed(windows: &[Value], now: &str, expected: &str) {
    let policy = computed(windows, now).policy;
    let time = |instant: Timestamp| instant.max(at(now)).to_time().0.strftime("%m-%dT%H:%M").to_string();
    let periods = policy.closed.iter().map(|period| format!("{}/{}", time(period.start), time(period.end)));
    assert_eq!(periods.take(expected.split(' ').count()).collect::<Vec<_>>().join(" "), expected, "{windows:?}");
}

#[test]
fn rule_74_windows_follow_daylight_saving_changes() {
    // Berlin changes at 01:00 UTC on March 28 and October 31.
    for (schedule, duration, now, expected) in [
        ("0 9 * * *", "7h", "03-27T00:00", "03-27T08:00/03-27T15:00 03-28T07:00/03-28T14:00"),
        ("0 9 * * *", "7h", "10-30T00:00", "10-30T07:00/10-30T14:00 10-31T08:00/10-31T15:00"),
        ("30 2 * * *", "20m", "03-28T00:00", "03-28T01:00/03-28T01:20 03-29T00:30/03-29T00:50"),
        ("30 2 * * *", "20m", "10-31T00:00", "10-31T00:30/10-31T00:50 11-01T01:30/11-01T01:50"),
        ("30 * * * *", "10m", "03-28T00:00", "03-28T00:30/03-28T00:40 03-28T01:30/03-28T01:40"),
        ("0 22 * * *", "8h", "03-27T12:00", "03-27T21:00/03-28T05:00"),
        ("0 * * * SAT,SUN", "1h", "03-26T00:00", "03-26T23:00/03-28T22:00"),
        ("0 * * * SAT,SUN", "1h", "10-29T00:00", "10-29T22:00/10-31T23:00"),
    ] {
        assert_closed(&[window("Deny", schedule, duration, "Europe/Berlin")], now, expected);
    }
    // Santiago skips and repeats an hour at midnight, and Lord Howe Island changes by half an hour.
    assert_closed(&[window("Deny", "@daily", "1h", "America/Santiago")], "09-05T00:00", "09-05T04:00/09-05T05:00");
    assert_closed(&[window("Deny", "* * * * 6", "1m", "America/Santiago")], "04-02T00:00", "04-03T03:00/04-04T04:00");
    assert_closed(
        &[window("Deny", "0 * * * 0", "1h", "Australia/Lord_Howe")],
        "10-01T00:00",
        "10-02T13:30/10-03T13:00",
    );
}

#[test]
fn rule_74_schedules_have_standard_cron_semantics() {
    // January 1 is a Friday.
    for (schedule, expected) in [
        ("0 9 * * 0", "01-03T09:00/01-03T10:00"),
        ("0 9 * * 7", "01-03T09:00/01-03T10:00"),
        ("0 9 * * sat-sun", "01-02T09:00/01-02T10:00 01-03T09:00/01-03T10:00"),
        ("0 9 2 * MON", "01-02T09:00/01-02T10:00 01-04T09:00/01-04T10:00"),
        ("0 3/12 * FEB *", "02-01T03:00/02-01T04:00 02-01T15:00/02-01T16:00"),
    ] {
        assert_closed(&[window("Deny", schedule, "1h", "UTC")], "01-01T00:00", expected);
    }
    assert_closed(&[window("Deny", "0 0 20 12 *", "720h", "Asia/Tokyo")], "01-10T00:00", "01-10T00:00/01-18T15:00");
}

#[test]
fn rule_74_any_allow_window_opens_and_any_deny_window_closes() {
    let sale =
        json!({"kind": "Deny", "start": "2027-01-01T10:00:00Z", "end": "2027-01-01T11:00:00Z", "description": "Sale"});
    let windows = [window("Allow", "0 9 * * *", "3h", "UTC"), window("Allow", "0 12 * * *", "1h", "UTC"), sale];
    assert_closed(&windows, "01-01T00:00", "01-01T00:00/01-01T09:00 01-01T10:00/01-01T11:00 01-01T13:00/01-02T09:00");
    assert_eq!(computed(&windows, "01-01T00:00").policy.closed[1].description, "Sale");
    let ended = computed(&[json!({"kind": "Allow", "end": "2027-01-01T11:00:00Z"})], "01-01T00:00").policy;
    assert_eq!((ended.closed[0].start, ended.closed[0].end, ended.horizon), (at("01-01T11:00"), Timestamp::MAX, None));
}

#[test]
fn rule_74_periods_are_bounded_and_extended_before_the_horizon() {
    for (schedule, duration, periods) in [("* * * * *", "1h", 0), ("* * * * *", "1s", 128), ("0 0 29 2 *", "1h", 1)] {
        let object = computed(&vec![window("Allow", schedule, duration, "Europe/Berlin"); 32], "01-01T00:00");
        let (now, horizon) = (at("01-01T00:00"), object.policy.horizon.unwrap());
        assert_eq!(object.policy.closed.len(), periods, "{schedule}");
        assert!(object.policy.is_closed_at(horizon));
        let times =
            [now - TimeDelta::from_millis(1), now + TimeDelta::from_mins(30), horizon - TimeDelta::from_mins(30)];
        assert_eq!(times.map(|time| object.needs_extension(time)), [true, false, true], "{schedule}");
        let mut index = PolicyIndex::default();
        index.put([object.clone()]);
        index.put_extended(vec![index.due_for_extension(horizon)[0].extended(horizon)]);
        assert!(index.current().0[0].horizon > Some(horizon));
        index.put([parse(&json!({})).unwrap()]);
        index.put_extended(vec![object]);
        assert_eq!(index.current().0[0].horizon, None, "an extension does not undo an edit");
    }
}

#[test]
fn rule_73_unreadable_policy_keeps_the_readable_parts_of_its_selection() {
    let (selector, large) = (json!({"matchLabels": {"env": "prod"}}), "x".repeat(70_000));
    for (selector, window, field) in [
        (&selector, window("Deny", "0 25 * * *", "1h", "UTC"), "spec.windows[0].schedule"),
        (&selector, window("Deny", "0 0 0 * * *", "1h", "UTC"), "spec.windows[0].schedule"),
        (&selector, window("Deny", "0 0 30 2 *", "1h", "UTC"), "spec.windows[0].schedule"),
        (&selector, window("Deny", "@daily", "0s", "UTC"), "spec.windows[0].duration"),
        (&selector, window("Deny", "@daily", "1h", "Local"), "spec.windows[0].timeZone"),
        (&selector, json!({"kind": "Maybe"}), "spec.windows[0].kind"),
        (&selector, json!({"kind": "Deny", "description": large}), "spec"),
        (&json!(7), json!({"kind": "Deny"}), "spec.clusterSelector"),
    ] {
        let spec = json!({"clusterSelector": selector, "namespaces": ["shop"], "windows": [window]});
        let problem = parse(&spec).unwrap_err();
        assert_eq!(problem.field, field);
        let policy = HubPolicy::unreadable(&metadata(), &spec.to_string(), problem).policy;
        assert_eq!((policy.selector.is_some(), policy.namespaces.len()), (selector.is_object(), 1), "{field}");
    }
}

#[test]
fn rule_61_policy_change_affects_only_the_rollouts_that_it_matches() {
    let (caches, mut tracker) = (unsynced_caches(), ChangeTracker::default());
    let names = ["east", "west"].map(str::to_owned);
    let rollout =
        |name| checkout(&json!({"metadata": {"name": name, "uid": name}, "spec": {"targetClusters": [name]}}));
    caches.hub.update(|hub| hub.populate(names.iter().map(rollout).collect(), &names));
    tracker.affected_rollouts(&caches, &DirtySet::default());
    for (member, namespace, expected) in [
        ("east", "pay", &[][..]),
        ("east", "shop", &["east"]),
        ("east", "shop", &[]),
        ("west", "shop", &["east", "west"]),
        ("west", "pay", &["west"]),
    ] {
        let spec = json!({"clusterSelector": {"matchLabels": {crds::MEMBER_LABEL: member}}, "namespaces": [namespace]});
        caches.hub.update(|hub| hub.put(parse(&spec).unwrap()));
        assert_eq!(Vec::from_iter(tracker.affected_rollouts(&caches, &DirtySet::default())), expected, "{spec}");
        assert_eq!(caches.snapshot("east", tracker.members()).inputs.hub.policies.is_empty(), namespace == "pay");
    }
}
