//! The check whether this replica is cut off from the others.
//!
//! A replica that is cut off must send its agents away: its picture of the store stands still, and it can't bring their
//! heartbeats to the leader, which would call them silent although they speak.

use std::time::Duration;

use federated_store::Leadership;
use tokio::sync::watch;

/// The time without a leader after which this replica is cut off. An election takes less than half a second; several
/// failed ones in a row fit.
const CUT_OFF_AFTER: Duration = Duration::from_secs(3);

/// Judges until the store is closed.
pub(crate) async fn run(mut leadership: watch::Receiver<Leadership>, cut_off: watch::Sender<bool>) {
    loop {
        if leadership.wait_for(|view| view.leader.is_none()).await.is_err() {
            return;
        }
        let found = leadership.wait_for(|view| view.leader.is_some());
        if tokio::time::timeout(CUT_OFF_AFTER, found).await.is_ok() {
            continue;
        }
        tracing::warn!("no leader for {} s: agents are sent to other replicas", CUT_OFF_AFTER.as_secs());
        cut_off.send_replace(true);
        if leadership.wait_for(|view| view.leader.is_some()).await.is_err() {
            return;
        }
        cut_off.send_replace(false);
    }
}
