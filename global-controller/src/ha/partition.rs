//! Detects that this replica is partitioned from the others, or cannot store what they send.
//!
//! A partitioned replica must disconnect its agents. Its mirror is stale, and it cannot forward their heartbeats, so
//! the leader would mark them unreachable.

use std::time::Duration;

use store::Leadership;
use tokio::sync::watch;

/// Time without a leader after which this replica counts as partitioned. An election takes under 500ms, so this allows
/// several failed ones.
const PARTITIONED_AFTER: Duration = Duration::from_secs(3);

/// Monitors leadership until the store is closed.
pub(crate) async fn run(mut leadership: watch::Receiver<Leadership>, partitioned: watch::Sender<bool>) {
    loop {
        if leadership.wait_for(|view| !view.follows_leader()).await.is_err() {
            return;
        }
        let leader_elected = leadership.wait_for(Leadership::follows_leader);
        if tokio::time::timeout(PARTITIONED_AFTER, leader_elected).await.is_ok() {
            continue;
        }
        tracing::warn!(
            "not following a leader for {}s; redirecting agents to other replicas",
            PARTITIONED_AFTER.as_secs()
        );
        partitioned.send_replace(true);
        if leadership.wait_for(Leadership::follows_leader).await.is_err() {
            return;
        }
        partitioned.send_replace(false);
    }
}
