//! Visibility: the rollouts that hub RBAC lets a user see, and the routes that filter by it.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Result;
use rollout_client::HubClient;

/// Routes under `/api/v1/` that filter their response by visibility. All others require access to every rollout.
const FILTERED_ROUTES: [&str; 6] = ["rollouts", "images", "clusters", "matrix", "runs", "actions"];

/// The set of rollouts that a user may see.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Visibility {
    All,
    /// Only the named rollouts, and only the members that they include.
    Only(Arc<BTreeSet<String>>),
}

impl Visibility {
    /// Determines the user's visibility from the hub. Returns `None` if the user may not see any rollout.
    pub async fn for_user(hub_client: &HubClient) -> Result<Option<Self>> {
        if hub_client.can("list", None).await? || hub_client.can("get", None).await? {
            return Ok(Some(Self::All));
        }
        let names = hub_client.gettable_rollout_names().await?;
        Ok((!names.is_empty()).then(|| Self::Only(Arc::new(names))))
    }

    /// Returns true if the user may see rollouts with this name, including deleted ones.
    pub fn includes(&self, rollout: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(names) => names.contains(rollout),
        }
    }

    /// Returns true if the response for `path` cannot reveal anything outside this visibility.
    pub fn allows_path(&self, path: &str) -> bool {
        let mut parts = path.strip_prefix("/api/v1/").unwrap_or_default().split('/');
        match (parts.next(), parts.next()) {
            _ if *self == Self::All => true,
            (Some("rollouts"), Some(name)) => self.includes(name),
            (route, _) => route.is_some_and(|route| FILTERED_ROUTES.contains(&route)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfiltered_routes_require_full_visibility() {
        let visibility = Visibility::Only(Arc::new(["mine".to_owned()].into()));
        for path in ["rollouts", "rollouts/mine/history", "rollouts/mine/payloads/7a", "runs/u/1", "matrix", "images"] {
            assert!(visibility.allows_path(&format!("/api/v1/{path}")), "{path}");
        }
        for path in ["rollouts/theirs/history", "rollouts/%6dine/history", "decisions", "plan", "new"] {
            let path = format!("/api/v1/{path}");
            assert!(!visibility.allows_path(&path) && Visibility::All.allows_path(&path), "{path}");
        }
    }
}
