//! A release whose samples are incomplete is not judged.

use e2e::history::ReleaseKind::{self, Errors, Good};
use e2e::history::{Backend, History, Loss, MINUTE, Spec, Verdict, Workload};

use crate::common::assert_contains_all;
use crate::common::past::Past;

/// Returns a history of a release of this kind, and then a good one. `loss` gets the start of the first.
fn lose_samples(namespace: &str, first: ReleaseKind, loss: fn(u32) -> Loss) -> History {
    let mut history = History::generate(Spec::scripted(namespace, vec![Workload::new("cart", &[first, Good])]));
    history.loss = Some(loss(history.releases[0].started_at));
    history
}

#[tokio::test]
async fn rule_100_gap_retention_and_downsampling_give_not_judged_with_the_cause() {
    let histories = vec![
        lose_samples("in-pause", Good, |start| Loss::Gap { from: start + 2 * MINUTE, until: start + 12 * MINUTE }),
        lose_samples("in-baseline", Good, |start| Loss::Gap { from: start - 8 * MINUTE, until: start - 2 * MINUTE }),
        lose_samples("expired", Good, |start| Loss::Before(start - 4 * MINUTE)),
        lose_samples("thinned", Good, |_| Loss::Thinned(5 * MINUTE)),
    ];
    let past = Past::load(Backend::Prometheus, histories).await;
    for (namespace, cause, second) in [
        ("in-pause", "gap", Verdict::Pass),
        ("in-baseline", "gap", Verdict::Pass),
        ("expired", "retention", Verdict::Pass),
        ("thinned", "downsampled", Verdict::NotJudged),
    ] {
        let releases = past.replay(namespace, &[]).await.releases;
        let verdicts: Vec<_> = releases.iter().map(|release| release.verdict).collect();
        assert_eq!(verdicts, [Verdict::NotJudged, second], "{namespace}: {releases:#?}");
        assert_contains_all(&releases[0].evidence, &[cause]);
    }
}

#[tokio::test]
async fn rule_100_gap_after_the_verdict_changes_nothing_and_one_that_hides_a_release_is_noted() {
    let histories = vec![
        lose_samples("later", Errors, |start| Loss::Gap { from: start + 6 * MINUTE, until: start + 20 * MINUTE }),
        lose_samples("hidden", Errors, |start| Loss::Gap { from: start - MINUTE, until: start + 80 * MINUTE }),
    ];
    let past = Past::load(Backend::Prometheus, histories).await;
    past.assert_replayed("later", &[]).await;
    let hidden = past.replay("hidden", &[]).await;
    assert_eq!(hidden.releases.len(), 1, "{hidden:#?}");
    assert_contains_all(&hidden.notes.concat(), &["A release may be missing", "prod-1"]);
}
