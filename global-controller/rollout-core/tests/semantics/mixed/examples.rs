//! Results that a reader predicted from the architecture page and `target.rs` alone. If one changes, that page must change too.

use crds::Phase::{self, Failed, Holding, RolledBack, Succeeded};

use super::event::Event::{self, *};
use super::event::{PayloadKind, Plan};
use super::fleet::Fleet;

#[test]
fn architecture_page_predicts_mixed_scenarios() {
    // Each starts when v2 has succeeded in the stages dev and prod, which soak for 30 seconds.
    let examples: [(&[Event], Phase, &str); 10] = [
        (&[Release(3), Wait(35), Abort], RolledBack, "222"),
        (&[Release(3), Wait(5), Release(4), Wait(5), Abort], RolledBack, "222"),
        (&[Release(3), Wait(35), Disconnect("prod1"), Abort], Failed, "232"),
        (&[Release(3), Wait(35), Disconnect("prod1"), Abort, Finish, Reconnect], RolledBack, "222"),
        (&[Release(3), Finish, Rollback], RolledBack, "222"),
        (&[Release(3), Wait(35), Select("prod1", false), Wait(1), Abort], RolledBack, "222"),
        (&[Release(3), Wait(35), Revert], Succeeded, "222"),
        (&[Pipeline(true), Release(3), Wait(35), Release(4), Wait(5), Abort], RolledBack, "333"),
        (&[Pipeline(true), Release(3), Wait(35), Release(4), Wait(5), RollbackVersion(3)], Holding, "422"),
        (&[Freeze(true), Release(3), Wait(35), Rollback], Holding, "311"),
    ];
    for (events, phase, versions) in examples {
        let mut fleet = Fleet::run(PayloadKind::Images, &[SetPlan(Plan::Stages), Release(2), Finish]);
        fleet.then(events);
        fleet.then(&[Finish]);
        assert_eq!((fleet.sim.phase(), fleet.versions().as_str()), (phase, versions), "{events:?}");
    }
}
