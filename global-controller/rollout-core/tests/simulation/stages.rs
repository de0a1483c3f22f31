//! Fixtures for rollouts with stages and a series of releases. A member's name gives its stage: `eu2` has the label
//! `env: eu`, which the stage `eu` selects.

use crds::{ActionKind, Revision, RunOutcome};

use super::metrics::{configured, of_thousand};
use super::{Simulation, Spec};

pub const APPROVAL: &str = "approvalBefore: Required";

/// Returns a rollout of v2 to the space-separated `members`, with unlimited concurrency.
pub fn staged(members: &str, stages: &[(&str, &str)]) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| {
        spec.selector = Some("{matchExpressions: [{key: env, operator: Exists}]}".to_owned());
        spec.max_concurrency = Some("'100%'".to_owned());
    });
    let mut sim = Simulation::new(spec, &[]);
    sim.set_stages(stages);
    sim.join(members);
    sim
}

/// Returns the space-separated names of `count` members of one stage.
pub fn numbered(env: &str, count: usize) -> String {
    (1..=count).map(|number| format!("{env}{number:02}")).collect::<Vec<_>>().join(" ")
}

impl Simulation {
    /// Sets the stages, each as its name and further YAML fields. The stage `eu-new` also selects `env: eu`.
    pub fn set_stages(&mut self, stages: &[(&str, &str)]) {
        let yaml = |(name, fields): &(&str, &str)| {
            let (env, separator) = (name.trim_end_matches("-new"), if fields.is_empty() { "" } else { ", " });
            format!("{{name: {name}, clusterSelector: {{matchLabels: {{env: {env}}}}}{separator}{fields}}}")
        };
        self.edit(|spec| spec.stages = Some(format!("[{}]", stages.iter().map(yaml).collect::<Vec<_>>().join(", "))));
    }

    /// Adds the space-separated `members`.
    pub fn join(&mut self, members: &str) {
        for member in members.split_whitespace() {
            self.add_member(member, member.trim_end_matches(char::is_numeric));
        }
    }

    /// Sets `spec.analysis` and configures the metric sources.
    pub fn set_analysis(&mut self, analysis: &str) {
        self.gates = configured();
        self.edit(|spec| spec.analysis = Some(analysis.to_owned()));
    }

    /// Makes a member's success rate fail from now on.
    pub fn degrade(&mut self, member: &str) {
        self.stub_metric("success-rate", Some(member), of_thousand(900.0));
    }

    /// Sets the image tag in the spec, and settles.
    pub fn release_image(&mut self, tag: &str) -> Vec<String> {
        self.edit(|spec| spec.image = Some(tag.to_owned()));
        self.settle()
    }

    /// Returns the revision that the spec has with this image tag.
    pub fn revision_of(&self, tag: &str) -> Revision {
        let spec = self.spec.clone().with(|spec| spec.image = Some(tag.to_owned()));
        spec.validate().unwrap().payload.unwrap().revision
    }

    /// Submits an action that names the revision with this image tag, settles, and asserts that it was applied.
    #[track_caller]
    pub fn apply_action(&mut self, action: ActionKind, tag: &str) -> Vec<String> {
        self.expect_outcome(action, tag, "Applied")
    }

    /// Like `apply_action`, but asserts that the action was rejected.
    #[track_caller]
    pub fn assert_rejected(&mut self, action: ActionKind, tag: &str) {
        self.expect_outcome(action, tag, "Rejected");
    }

    #[track_caller]
    fn expect_outcome(&mut self, action: ActionKind, tag: &str, expected: &str) -> Vec<String> {
        let revision = self.revision_of(tag);
        let uid = self.submit_action_with(action, |spec| spec.revision = revision);
        let lines = self.settle();
        assert!(self.outcome_of(&uid).starts_with(expected), "{}", self.outcome_of(&uid));
        self.publish_outcomes();
        lines
    }

    /// Asserts the waiting reason, and the space-separated image tags of the members in the order of their names.
    #[track_caller]
    pub fn assert_fleet(&self, reason: &str, tags: &str) {
        let running = self.running_tags();
        assert_eq!((self.reason(), running.as_str()), (reason, tags), "{}", self.message());
    }

    /// Returns the number of members that run this image tag.
    pub fn count_running(&self, tag: &str) -> usize {
        self.running_images().iter().filter(|image| image.strip_prefix("shop:") == Some(tag)).count()
    }

    /// Returns the outcomes in the history, oldest first.
    pub fn run_outcomes(&self) -> Vec<RunOutcome> {
        self.state.history.runs.iter().filter_map(|run| run.outcome).collect()
    }
}
