//! A hub that is restored from an older backup.

use crds::Places;
use rollout_core::{HubFacts, HubMember, Millis, Rewind, SpecHash, went_back};

use super::{Spec, World};

/// The facts that the hub tells of its own past.
#[derive(Clone, Default)]
pub struct Hub {
    pub spec: SpecHash,
    pub gone: bool,
    pub let_go: bool,
    pub accepted: u64,
    /// The time since which the hub is known to be rewound, and what shows it.
    pub rewound: Option<(Millis, String)>,
    /// The hub as a member, which has the objects of the rollout.
    pub member: Option<HubMember>,
}

impl Hub {
    pub fn facts(&self) -> HubFacts {
        let Self { spec, gone, let_go, accepted, rewound, member } = self;
        HubFacts {
            spec: (!gone).then(|| spec.clone()),
            let_go: *let_go,
            accepted: *accepted,
            rewound: rewound.as_ref().map(|(since, told)| Rewind { since: *since, told: told.clone() }),
            places: Places::default(),
            member: member.clone(),
        }
    }

    /// Accepts the hub as it is now, as the commit of the action does.
    pub fn accept(&mut self) {
        (self.accepted, self.rewound) = (self.accepted + 1, None);
    }
}

impl World {
    /// The object is as it was, and the driver notices.
    pub fn rewind_to(&mut self, spec: Spec) {
        self.spec = spec;
        self.edit(|spec| spec.generation -= 1);
        self.notice();
    }

    /// The object is gone, and nobody had taken its finalizer away.
    pub fn lose_object(&mut self) {
        (self.deleted, self.hub.gone, self.spec.generation) = (true, true, 0);
        self.notice();
    }

    fn notice(&mut self) {
        let told = went_back(&self.state.header, &self.desired(), &self.hub.facts());
        self.hub.rewound = Some((self.now, told.expect("something shows that the hub went back")));
    }
}
