//! Claims of the rollout under test and of other rollouts.

use std::collections::BTreeSet;

use rollout_core::{Claim, ClaimTable, Claims, Command, Decision, MemberName, Target, Timestamp};

use super::{Simulation, render::format_command};

/// Returns true for claim commands, which most tests ignore.
pub fn is_claim_command(command: &Command) -> bool {
    matches!(command, Command::Claim { .. } | Command::Release { .. })
}

/// Returns the claim of another rollout that is older than the one under test.
pub fn claim_of(rollout: &str) -> Claim {
    Claim { uid: format!("uid-of-{rollout}"), rollout: rollout.into(), created_at: Timestamp::EPOCH }
}

/// Returns the target of every fixture. See `Spec`.
fn target() -> Target {
    let part = str::to_owned;
    Target { kind: part("Deployment.apps"), namespace: part("shop"), name: part("checkout") }
}

/// Returns every combination of a member and a target.
pub fn pairs<'a>(
    members: &'a [MemberName],
    targets: &'a [Target],
) -> impl Iterator<Item = (&'a MemberName, &'a Target)> {
    members.iter().flat_map(move |member| targets.iter().map(move |target| (member, target)))
}

/// Retains the claims that satisfy `predicate`.
pub fn retain(table: &mut ClaimTable, predicate: impl Fn(&Claim) -> bool) {
    let retained = table.iter().map(|(member, claims)| {
        let retained =
            claims.iter().filter(|(_, claim)| predicate(claim)).map(|(target, claim)| (target.clone(), claim.clone()));
        (member.clone(), retained.collect::<rollout_core::MemberClaims>())
    });
    *table = retained.filter(|(_, claims)| !claims.is_empty()).collect();
}

impl Simulation {
    /// Makes another rollout claim this member, unless it is already claimed.
    pub fn claim_for(&mut self, rollout: &str, member: &str) {
        self.claims.held.claim(&[MemberName::from(member)], &[target()], &claim_of(rollout));
    }

    /// Registers a pending claim on this member by an older rollout that has not started yet.
    pub fn add_pending_claim(&mut self, rollout: &str, member: &str) {
        self.claims.reserved.claim(&[MemberName::from(member)], &[target()], &claim_of(rollout));
    }

    /// Releases all held and pending claims of another rollout.
    pub fn release_claims(&mut self, rollout: &str) {
        for table in [&mut self.claims.held, &mut self.claims.reserved] {
            retain(table, |claim| claim.rollout != rollout);
        }
    }

    /// Returns the members that this rollout has claimed.
    pub fn claimed_members(&self) -> BTreeSet<String> {
        self.claims.held_by(&self.state.header.uid).flat_map(|(members, _)| members).map(ToString::to_string).collect()
    }

    /// Makes one decision like `decide`, and returns only the claim commands.
    pub fn decide_claims(&mut self) -> Vec<String> {
        let decision = self.propose();
        let texts: Vec<_> =
            decision.commands.iter().filter(|command| is_claim_command(command)).map(format_command).collect();
        self.commit(decision);
        texts.iter().flat_map(|text| text.lines()).map(str::to_owned).collect()
    }

    /// Returns the claims after the decision is committed.
    pub fn claims_after(&self, decision: &Decision) -> Claims {
        let mut claims = self.claims.clone();
        for command in &decision.commands {
            match command {
                Command::Claim { members, targets, claim } => {
                    assert_eq!(claim.uid, decision.state.header.uid, "claimed for another rollout");
                    for (member, target) in pairs(members, targets) {
                        assert!(claims.holder(member, target).is_none(), "{member} was already claimed");
                    }
                    claims.held.claim(members, targets, claim);
                }
                Command::Release { members, targets } => {
                    for (member, target) in pairs(members, targets) {
                        let ours =
                            claims.holder(member, target).is_some_and(|claim| claim.uid == decision.state.header.uid);
                        assert!(ours, "released another rollout's claim on {member}");
                    }
                    claims.held.release(members, targets);
                }
                Command::SetRetained { uid, member, state } => {
                    claims.retained.set(uid, member, state.as_deref().cloned());
                }
                Command::SetRejections { uid, rejections } => claims.rejections.set(uid, rejections.clone()),
                Command::Assign { .. }
                | Command::DeleteUpload { .. }
                | Command::AcceptHub
                | Command::Forget { .. }
                | Command::EmitEvent { .. }
                | Command::ReleaseFinalizer => {}
            }
        }
        claims
    }
}
