//! Invariants that are checked at the end of every test.

use e2e::playground::Playground;
use reqwest::StatusCode;

use super::eventually;

/// Checks every controller. Stopped controllers are restarted first, so their on-disk state is checked too.
pub async fn check(playground: &Playground) {
    for (id, _) in &playground.controllers() {
        playground.start_part(id).await.unwrap();
        assert_consistent(playground, id).await;
    }
}

/// Checks the invariants of all stored states and records. Retries while a restarted controller is still loading, but
/// fails immediately on a violation.
async fn assert_consistent(playground: &Playground, controller: &str) {
    let description = format!("{controller} to finish its consistency check");
    let (status, text) = eventually(&description, || async {
        let response = playground.get_operations(controller, "/debug/consistency").await?;
        let (status, text) = (response.status(), response.text().await?);
        let is_conclusive = matches!(status, StatusCode::OK | StatusCode::INTERNAL_SERVER_ERROR);
        Ok(if is_conclusive { Ok((status, text)) } else { Err(format!("{status}: {text}")) })
    })
    .await;
    assert_eq!(status, StatusCode::OK, "{controller} found violations: {text}");
}
