//! How requests are divided among clusters and pods. None of this hurts a user, but each case looks like a hang from somewhere.

use super::background::cluster_index;
use super::faults::RELEASE;
use crate::simulation::service::Pods;

#[derive(Clone, Copy, Debug, Default)]
pub enum Routing {
    #[default]
    Even,
    /// From a time since the first request, this `share` of a cluster's requests goes to a `receiver`, or else to all others.
    Drain { cluster: usize, start: i64, share: f64, receiver: Option<usize> },
    /// The cluster never gets a request.
    Standby(usize),
    /// Beside old pods, a new pod gets this many times its share.
    Uneven(f64),
    /// Half of the clients keep their connection to an old pod for this many seconds.
    Connections { half_life: f64 },
}

impl Routing {
    /// Returns the factor on the requests of some pods. `ages` has the seconds for which each cluster has had the release.
    pub fn weight(self, pods: Pods<'_>, ages: &[Option<i64>]) -> f64 {
        let own = cluster_index(pods.member);
        match self {
            Self::Drain { start, .. } if pods.elapsed < start => 1.0,
            Self::Drain { cluster, share, .. } if cluster == own => 1.0 - share,
            Self::Drain { share, receiver: None, .. } => 1.0 + share / (ages.len() - 1) as f64,
            Self::Drain { share, receiver, .. } if receiver == Some(own) => 1.0 + share,
            Self::Standby(cluster) if cluster == own => 0.0,
            Self::Even | Self::Drain { .. } | Self::Standby(_) => 1.0,
            Self::Uneven(factor) => favor_new_pods(pods, factor),
            Self::Connections { half_life } => {
                let age = ages.get(own).copied().flatten().unwrap_or(0);
                favor_new_pods(pods, 1.0 - (-age as f64 / half_life).exp2())
            }
        }
    }
}

/// Returns the weight of some pods if the new ones get `factor` times their share, and the old ones the rest.
fn favor_new_pods(pods: Pods<'_>, factor: f64) -> f64 {
    match pods.share {
        1.0.. => 1.0,
        share if pods.tag == RELEASE => factor.min(1.0 / share),
        share => (1.0 - factor * (1.0 - share)).max(0.0) / share,
    }
}
