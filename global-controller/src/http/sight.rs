//! The sight of a person: the rollouts that the hub lets them see, and the routes that can show only some.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Result;
use people::Hub;

/// The routes below `/api/v1/` that narrow their answer down to a sight. Any other is for people who see all.
const NARROWED: [&str; 5] = ["rollouts", "clusters", "events", "runs", "press"];

/// The rollouts that a person may see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Sight {
    All,
    /// The rollouts with these names, and of members only their part in them.
    Only(Arc<BTreeSet<String>>),
}

impl Sight {
    /// Asks the hub; none if the person may see no rollout.
    pub async fn of(person: &Hub) -> Result<Option<Self>> {
        if person.may("list", None).await? || person.may("get", None).await? {
            return Ok(Some(Self::All));
        }
        let names = person.gettable_by_name().await?;
        Ok((!names.is_empty()).then(|| Self::Only(Arc::new(names))))
    }

    /// True if the person may see the rollout of this name, or one that had it.
    pub fn has(&self, rollout: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(names) => names.contains(rollout),
        }
    }

    /// True if the answer at a path shows nothing beyond the sight.
    pub fn admits(&self, path: &str) -> bool {
        let mut parts = path.strip_prefix("/api/v1/").unwrap_or_default().split('/');
        match (parts.next(), parts.next()) {
            _ if *self == Self::All => true,
            (Some("rollouts"), Some(name)) => self.has(name),
            (route, _) => route.is_some_and(|route| NARROWED.contains(&route)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_that_cannot_narrow_its_answer_is_for_those_who_see_all() {
        let sight = Sight::Only(Arc::new(["mine".to_owned()].into()));
        for path in ["rollouts", "rollouts/mine/history", "rollouts/mine/payloads/7a", "runs/u/1", "events"] {
            assert!(sight.admits(&format!("/api/v1/{path}")), "{path}");
        }
        for path in
            ["rollouts/theirs/history", "rollouts/%6dine/history", "decisions", "decisions/replay", "plan", "new"]
        {
            let path = format!("/api/v1/{path}");
            assert!(!sight.admits(&path) && Sight::All.admits(&path), "{path}");
        }
    }
}
