//! Records the faults of a rollout's objects before an update, and keeps them from failing that update (rule 86). No I/O.

use crds::{Intent, ObjectRef, ReportOutcome, WorkloadRecords};

use crate::apply::SyncContext;
use crate::apply::state_machine::Assessment;
use crate::cluster::assignment::truncate_message;
use crate::health::live_objects::LiveObject;
use crate::health::old_faults::{has_only_old_faults, is_untouched, record};
use crate::health::readiness::Readiness;

impl SyncContext<'_> {
    /// Makes the objects ready that the update has not changed, and that have only their old faults.
    pub(super) fn excuse_old_faults(&mut self) {
        let assignment = self.assignment;
        let has_records = assignment.workload_records().is_some_and(|records| !records.unready_objects.is_empty());
        // A field patch has only one object, and changes it.
        if !has_records || assignment.effective_intent() != Intent::Apply || assignment.fields().is_some() {
            return;
        }
        // Without any ready pod, nothing shows that the revision works.
        let is_serving = self.list_live().any(|(object, live)| {
            let pods = live.summarize_workload(object);
            object.serves_requests() && pods.map_or(live.readiness == Readiness::Ready, |pods| pods.ready > 0)
        });
        for (object, live) in &mut self.live_objects.0 {
            let Some((live, before)) = live.as_mut().zip(assignment.find_old_faults(object)) else { continue };
            if (is_serving || !object.serves_requests())
                && has_only_old_faults(object, live, Some(before))
                && is_untouched(object, live, before)
            {
                live.excused = live.readiness.message().map(str::to_owned);
                live.readiness = Readiness::Ready;
            }
        }
    }

    /// Adds the faults to an observation. Adds to any other assessment how they explain its outcome.
    pub(super) fn report_old_faults(&self, assessment: &mut Assessment) {
        match assessment.outcome {
            ReportOutcome::Observed if self.assignment.records_baselines() => {
                let records = self.list_live().filter_map(|(object, live)| record(object, live));
                assessment.records_mut(self.assignment).unready_objects =
                    records.take(WorkloadRecords::MAX_BASELINES).collect();
            }
            ReportOutcome::Healthy => {
                let describe = |(object, live): (&ObjectRef, &LiveObject)| {
                    Some(format!("{object}, as before the update: {}", live.excused.as_ref()?))
                };
                let excused: Vec<String> = self.list_live().filter_map(describe).collect();
                if let Some(observed) = assessment.workload.as_mut().filter(|_| !excused.is_empty()) {
                    observed.excused = Some(truncate_message(&excused.join("; ")));
                }
            }
            ReportOutcome::Progressing => assessment.old_fault = self.describe_old_fault(),
            _ => {}
        }
    }

    /// Describes an unready object, if all of them have only their old faults.
    fn describe_old_fault(&self) -> Option<String> {
        let mut unready = self.list_live().filter(|(_, live)| !live.readiness.is_ready_or_unchecked());
        let (object, live) = unready.clone().next()?;
        let are_old =
            unready.all(|(object, live)| has_only_old_faults(object, live, self.assignment.find_old_faults(object)));
        let fault = live.readiness.message().filter(|_| are_old)?;
        let remedy = if object.is_application() { "repair and sync it" } else { "repair it" };
        Some(format!("{object} was already unhealthy before the release; {remedy}, or abort ({fault})"))
    }

    fn list_live(&self) -> impl Iterator<Item = (&ObjectRef, &LiveObject)> + Clone {
        self.desired.objects.iter().filter_map(|target| Some((&target.object, self.live_objects.get(&target.object)?)))
    }
}
