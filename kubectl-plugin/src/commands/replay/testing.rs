//! Builds reports for tests.

use replay::{Advice, FailedRequests, ReplayedRelease, Report, Verdict, WorkloadSummary};
use rollout_core::Timestamp;
use serde_json::json;

/// 2026-01-01T00:00:00Z.
const START: i64 = 1_767_225_600;

/// Returns a release of `shop/cart` that the team kept, with a verdict after 90 seconds.
pub(super) fn kept(verdict: Verdict) -> ReplayedRelease {
    ReplayedRelease {
        namespace: "shop".to_owned(),
        workload: "cart".to_owned(),
        version: "v2".to_owned(),
        images: Vec::new(),
        clusters: vec!["eu".to_owned(), "us".to_owned()],
        started_at: Timestamp::from_secs(START),
        reverted_at: None,
        decided_at: Timestamp::from_secs(START + 90),
        verdict,
        evidence: "the evidence".to_owned(),
        failed_requests: None,
        rounds: Vec::new(),
    }
}

/// Like [`kept`], for a release that was reverted after `minutes`. If the gate rolls back, it avoids 96% of the `failed` requests.
pub(super) fn reverted(verdict: Verdict, minutes: i64, failed: u64) -> ReplayedRelease {
    let before_rollback = if verdict == Verdict::RollBack { failed / 25 } else { failed };
    ReplayedRelease {
        reverted_at: Some(Timestamp::from_secs(START + minutes * 60)),
        failed_requests: Some(FailedRequests { total: failed, before_rollback }),
        ..kept(verdict)
    }
}

/// Returns a report with two workloads that have releases, and one that has none. It lists only the reverted releases.
pub(super) fn report() -> Report {
    let idle = |name: &str| WorkloadSummary {
        namespace: "shop".to_owned(),
        workload: name.to_owned(),
        ..WorkloadSummary::default()
    };
    let fits = Advice { summary: "defaults fit".to_owned(), analysis: None };
    let lower = Advice {
        summary: r#"set minimum: "98.5%" (then 9 of 9 pass)"#.to_owned(),
        analysis: Some(json!({"successRate": {"minRequests": 20}})),
    };
    let cart = WorkloadSummary { releases: 14, pass: 12, roll_back: 2, reverted: 2, ..idle("cart") };
    Report {
        workloads: vec![
            WorkloadSummary { usual_rate: Some(0.9996), advice: fits, ..cart },
            idle("redis"),
            WorkloadSummary { releases: 9, hold: 9, usual_rate: Some(0.990_59), advice: lower, ..idle("reco") },
        ],
        releases: vec![reverted(Verdict::RollBack, 41, 8_400), reverted(Verdict::RollBack, 63, 10_000)],
        notes: vec!["Pod canaries are not replayed.".to_owned()],
        queries: 0,
    }
}
