//! `can-i`: whether a person has a verb in the places of rollouts. `kubectl auth can-i` can't say it: it leaves the group
//! of a resource out that has no objects.

use std::process::ExitCode;

use anyhow::Result;
use crds::Places;
use people::Hub;

use crate::arguments::RightArguments;

/// Asks the hub, place by place, and says what it answers.
pub(crate) async fn run(hub: &Hub, asked: RightArguments) -> Result<ExitCode> {
    let RightArguments { verb, namespaces, kinds, rollout } = asked;
    let mut places = match rollout {
        Some(name) => Places::of(&hub.rollout(&name).await?.spec),
        None => Places::default(),
    };
    places.namespaces.extend(namespaces);
    places.kinds.extend(kinds);
    let mut missing = Vec::new();
    for (resource, name) in places.resources() {
        if !hub.may_at(verb.as_str(), (resource, name)).await? {
            missing.push(format!("{verb} on {resource} {name}", verb = verb.as_str()));
        }
    }
    if missing.is_empty() {
        println!("yes");
        return Ok(ExitCode::SUCCESS);
    }
    println!("no: ask for {} in group {}", missing.join(", "), crds::GROUP);
    Ok(ExitCode::FAILURE)
}
