//! A hub with its load, and with the objects that the cases name.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use crds::Phase;
use e2e::playground::fakes::{self, Behavior};
use e2e::playground::{ALL_MEMBERS, Options, Rule};
use serde_json::{Value, json};

use crate::fleet::Fleet;
use crate::options::Arguments;
use crate::rollouts::{LONG_PAUSE, payload};

/// The rollout that the cases read. It stays in a pause, in which the default gate measures its workload.
pub const ROLLOUT: &str = "checkout";
/// The number of members of each rollout that a case names.
pub const ROLLOUT_MEMBERS: usize = 10;
/// A real member, for the commands that read one.
const MEMBER: &str = "member-1";

pub struct Hub {
    pub fleet: Fleet,
    /// The values of the placeholders in cases.
    values: BTreeMap<&'static str, String>,
}

impl Hub {
    pub async fn start(arguments: Arguments) -> Result<Self> {
        let fleet = Fleet::start(arguments, |options: Options| options.named(&[MEMBER]).with_prometheus()).await?;
        let mut hub = Self { fleet, values: BTreeMap::new() };
        hub.silence(&[]).await?;
        // Simulating and scraping the traffic of a whole fleet would slow down every case on the large hub.
        hub.fleet.playground.set_traffic_rules(&[(ALL_MEMBERS, Rule { silent: Some(true), ..Rule::NONE })])?;
        for member in rollout_members() {
            hub.fleet.playground.set_traffic_rule(&member, Rule::NONE)?;
        }
        hub.fleet.supervise(hub.apply_rollouts()).await?;
        hub.values = hub.read_values().await?;
        Ok(hub)
    }

    async fn apply_rollouts(&self) -> Result<()> {
        self.fleet.apply_gated_services("v2", Some(&json!({"timerOnly": true})), 0).await?;
        self.fleet.wait_for_services("v2").await?;
        self.fleet.apply(ROLLOUT, spec(ROLLOUT, "v2"), LONG_PAUSE).await?;
        self.fleet.wait_for_version(ROLLOUT, "v2", ROLLOUT_MEMBERS).await;
        self.fleet.wait_for_phase(ROLLOUT, Phase::Verifying).await
    }

    async fn read_values(&self) -> Result<BTreeMap<&'static str, String>> {
        let (playground, kubectl) = (&self.fleet.playground, self.fleet.playground.kubectl());
        let object = self.fleet.rollouts().get(ROLLOUT).await?;
        let revision = object.status.and_then(|status| status.revision).context("the rollout has no revision")?;
        let uid = object.metadata.uid.context("the rollout has no UID")?;
        let mut next = self.fleet.build_rollout(ROLLOUT, spec(ROLLOUT, "v3"), LONG_PAUSE);
        let file = playground.dir().join("next.json");
        std::fs::write(&file, next.to_string())?;
        next["metadata"]["uid"] = json!(uid);
        kubectl.ok(&["-n", "default", "create", "serviceaccount", "admin"]).await?;
        let binding = "create clusterrolebinding benchmark --clusterrole=cluster-admin --serviceaccount=default:admin";
        kubectl.ok(&binding.split(' ').collect::<Vec<_>>()).await?;
        let token = kubectl.ok(&["-n", "default", "create", "token", "admin"]).await?;
        Ok(BTreeMap::from([
            ("{name}", ROLLOUT.to_owned()),
            ("{uid}", uid),
            ("{run}", "1".to_owned()),
            ("{revision}", revision.to_string()),
            ("{kind}", "measurements".to_owned()),
            ("{next}", next.to_string()),
            ("{file}", file.display().to_string()),
            ("{cluster}", fakes::name(0)),
            ("{member}", MEMBER.to_owned()),
            ("{kubeconfig}", playground.member(MEMBER)?.kubeconfig().display().to_string()),
            ("{token}", token.trim().to_owned()),
            ("{now}", jiff::Timestamp::now().as_millisecond().to_string()),
        ]))
    }

    /// Replaces the placeholders of a case. `{new}` is a name that only this sample uses.
    pub fn expand(&self, text: &str, sample: u8) -> String {
        let text = text.replace("{new}", &format!("sample-{sample}"));
        self.values.iter().fold(text, |text, (placeholder, value)| text.replace(placeholder, value))
    }

    /// Keeps these fakes from answering queries, and lets all others answer.
    pub async fn silence(&self, members: &[&str]) -> Result<()> {
        let delay_millis = self.fleet.arguments.delay_millis;
        let answering = Behavior { frozen_traffic: true, delay_millis, ..Behavior::default() };
        let mut entries = vec![(ALL_MEMBERS, answering)];
        entries.extend(members.iter().map(|member| (*member, Behavior { silent: true, ..answering })));
        self.fleet.playground.fakes().set_behaviors(&entries).await
    }
}

pub fn rollout_members() -> Vec<String> {
    (0..ROLLOUT_MEMBERS).map(fakes::name).collect()
}

/// Returns the spec of a rollout that a case names, without a strategy.
pub fn spec(name: &str, version: &str) -> Value {
    let mut spec = payload(name, version, 0);
    spec["targetClusters"] = json!(rollout_members());
    spec
}
