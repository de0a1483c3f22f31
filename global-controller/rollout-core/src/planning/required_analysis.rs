//! Determines which updates must pass the analysis of a policy (rule 76).

use crate::{Inputs, MemberName, MemberRecord, Policies, RequiredAnalysis, Run, Verification, VerificationPhase};

impl Policies {
    /// Returns the analyses that a run can require on some member.
    pub(crate) fn analyses_for<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = &'a RequiredAnalysis> {
        self.0.iter().filter_map(|policy| {
            let analysis = policy.analysis.as_deref()?;
            policy.covers_run(run).then_some(analysis)
        })
    }
}

impl Inputs {
    /// Returns the analyses that an update of a member requires, each with the name of its policy. A return to the
    /// accepted content that the member has run before requires none.
    pub(crate) fn required_analyses<'a>(
        &'a self,
        run: &Run,
        member: &MemberName,
        record: Option<&MemberRecord>,
    ) -> Vec<(&'a str, &'a RequiredAnalysis)> {
        let required = self.hub.policies.0.iter().filter_map(|policy| {
            let analysis = policy.analysis.as_deref()?;
            let matches = policy.selects(member, self.labels_of(member)) && policy.covers_run(run);
            matches.then_some((policy.name.as_str(), analysis))
        });
        let required: Vec<_> = required.collect();
        if required.is_empty() || record.is_some_and(|record| self.has_run_content(run, member, record)) {
            return Vec::new();
        }
        required
    }

    /// Returns the verification that an update of a member starts, if a policy requires one.
    pub(crate) fn new_verification(
        &self,
        run: &Run,
        member: &MemberName,
        record: Option<&MemberRecord>,
    ) -> Option<Box<Verification>> {
        let phase = VerificationPhase::Assigned;
        let since = self.now;
        let is_required = !self.required_analyses(run, member, record).is_empty();
        is_required.then(|| Box::new(Verification { run: run.id, revision: run.revision.clone(), phase, since }))
    }
}
