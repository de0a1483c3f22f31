//! Decides which object each member name belongs to, and what happens to the member. No I/O.
//!
//! The [`Owner`] that is recorded on a member keeps the name, whether its object is usable, unusable or gone. A name
//! that no member has goes to the oldest object, except for the name of the hub's own member.
//!
//! If a deleted object lost its name, another team's cluster would inherit the member and its payloads in any migration.

use std::collections::{BTreeMap, BTreeSet};

use crds::{Connection, ConnectionType, KubeconfigSecret, KubeconfigSource, MemberCluster, MemberClusterSpec};
use k8s_openapi::api::core::v1::ObjectReference;
use kube::api::DynamicObject;
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;

use super::events::{Reason, Warning};
use super::{ConnectionMethod, Entry, ListedCluster, Listing, Owner, secret_name};

/// The condition that reports whether an imported member is still in its inventory.
pub(super) const LISTED_CONDITION: &str = "Listed";
/// The condition that reports that an object cannot be imported under a member's name.
pub(super) const CONFLICT_CONDITION: &str = "NameConflict";

/// A member as it exists on the hub.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ExistingMember {
    pub(crate) name: String,
    pub(super) uid: String,
    pub(crate) owner: Option<Owner>,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) connection: Connection,
    /// The conditions by type, each with whether it is true and its message.
    pub(super) conditions: BTreeMap<String, (bool, String)>,
    /// The field managers that own at least one field.
    pub(super) managers: BTreeSet<String>,
}

impl ExistingMember {
    pub(super) fn from_object(object: &DynamicObject) -> Self {
        // A spec that cannot be parsed is rewritten.
        let spec: MemberClusterSpec = serde_json::from_value(object.data["spec"].clone()).unwrap_or_default();
        let conditions = object.data["status"]["conditions"].as_array().into_iter().flatten().map(|condition| {
            let text = |key: &str| condition[key].as_str().unwrap_or_default().to_owned();
            (text("type"), (condition["status"] == "True", text("message")))
        });
        Self {
            name: object.name_any(),
            uid: object.uid().unwrap_or_default(),
            owner: Owner::of(object),
            labels: object.labels().clone(),
            connection: spec.connection,
            conditions: conditions.collect(),
            managers: object.managed_fields().iter().filter_map(|entry| entry.manager.clone()).collect(),
        }
    }

    pub(super) fn reference(&self) -> ObjectReference {
        ObjectReference {
            api_version: Some(MemberCluster::api_version(&()).into_owned()),
            kind: Some(MemberCluster::kind(&()).into_owned()),
            name: Some(self.name.clone()),
            uid: Some(self.uid.clone()),
            ..ObjectReference::default()
        }
    }

    /// Returns the `spec.connection` that the member should have.
    pub(super) fn desired_connection(&self, method: &ConnectionMethod) -> Connection {
        let kubeconfig = match method {
            ConnectionMethod::NoCredentials => return self.connection.clone(),
            // The endpoint of an agent's webhook is the operator's setting.
            ConnectionMethod::Agent => {
                return Connection { endpoint: self.connection.endpoint.clone(), ..Connection::default() };
            }
            ConnectionMethod::KubeconfigDir => None,
            ConnectionMethod::Kubeconfig(_) => {
                let secret_ref =
                    KubeconfigSecret { name: secret_name(&self.name), key: KubeconfigSecret::default_key() };
                Some(KubeconfigSource { secret_ref })
            }
        };
        Connection { connection_type: ConnectionType::Kubeconfig, kubeconfig, endpoint: None }
    }

    fn uses_imported_secret(&self) -> bool {
        self.connection.kubeconfig.as_ref().is_some_and(|source| source.secret_ref.name == secret_name(&self.name))
    }
}

/// A usable object and the cluster that it defines.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Claim<'a> {
    pub(super) origin: &'a str,
    pub(super) entry: &'a Entry,
    pub(super) cluster: &'a ListedCluster,
}

/// What happens to one member.
#[derive(Debug, PartialEq)]
pub(super) enum Action<'a> {
    /// Create the member, because no member has the name.
    Create(Claim<'a>),
    /// Bring the member in line with its origin.
    Import(&'a ExistingMember, Claim<'a>),
    /// Cordon the member, because this origin no longer defines it.
    Cordon(&'a ExistingMember, &'a str),
    /// Leave the member unchanged, because it has another owner or its origin cannot be used.
    Keep(&'a ExistingMember),
}

/// The plan for one member name.
#[derive(Debug, PartialEq)]
pub(super) struct MemberPlan<'a> {
    pub(super) action: Action<'a>,
    /// The other objects that define this name, oldest first.
    pub(super) rivals: Vec<Claim<'a>>,
}

/// The plan for one inventory.
#[derive(Debug, Default)]
pub(super) struct Plan<'a> {
    pub(super) members: BTreeMap<&'a str, MemberPlan<'a>>,
    /// The parts and the objects of the inventory that cannot be used.
    pub(super) warnings: Vec<Warning>,
}

/// Plans the sync of an inventory's listing with all members on the hub.
pub(super) fn plan_sync<'a>(
    inventory: &str,
    hub_member: Option<&str>,
    members: &'a [ExistingMember],
    listing: &'a Listing,
) -> Plan<'a> {
    let mut plan = Plan::default();
    for part in listing.unreadable.values() {
        let message = format!("{}. Its members are not cordoned.", part.message);
        plan.warnings.push(Warning::new(Reason::InventoryUnreadable, part.source.clone(), &message));
    }
    let mut claims: BTreeMap<&str, Vec<Claim<'_>>> = BTreeMap::new();
    for (origin, entry) in &listing.entries {
        match &entry.cluster {
            Ok(cluster) => claims.entry(&cluster.name).or_default().push(Claim { origin, entry, cluster }),
            Err(reason) => plan.warnings.push(unusable(origin, entry, reason)),
        }
    }
    for rivals in claims.values_mut() {
        rivals.sort_by_key(|claim| (claim.entry.created.as_ref().map(|time| time.0), claim.origin));
    }
    for member in members {
        let mut rivals = claims.remove(member.name.as_str()).unwrap_or_default();
        let origin = member.owner.as_ref().filter(|owner| owner.inventory == inventory).map(|owner| &*owner.origin);
        let own = rivals.iter().position(|claim| Some(claim.origin) == origin).map(|index| rivals.remove(index));
        let action = match (own, origin) {
            (Some(claim), _)
                if claim.cluster.connection == ConnectionMethod::NoCredentials && member.uses_imported_secret() =>
            {
                plan.warnings.push(unusable(claim.origin, claim.entry, &lost_credentials_reason(&member.name)));
                Action::Keep(member)
            }
            (Some(claim), _) => Action::Import(member, claim),
            (None, Some(origin)) if !may_define_member(listing, origin) => Action::Cordon(member, origin),
            (None, _) => Action::Keep(member),
        };
        plan.members.insert(&member.name, MemberPlan { action, rivals });
    }
    for (name, rivals) in claims {
        // The hub's member receives the workloads on the hub, and reports on them on behalf of every member.
        if Some(name) == hub_member {
            plan.warnings.extend(rivals.iter().map(hub_name_conflict));
        } else if let Some((oldest, rivals)) = rivals.split_first() {
            plan.members.insert(name, MemberPlan { action: Action::Create(*oldest), rivals: rivals.to_vec() });
        }
    }
    plan
}

/// Returns true if it is unknown which member an origin defines, because the origin cannot be read or used.
fn may_define_member(listing: &Listing, origin: &str) -> bool {
    match listing.entries.get(origin) {
        Some(entry) => entry.cluster.is_err(),
        None => listing.unreadable.keys().any(|prefix| origin.starts_with(prefix)),
    }
}

fn unusable(origin: &str, entry: &Entry, reason: &str) -> Warning {
    let message = format!("{origin} cannot be imported, and its member, if any, is unchanged: {reason}");
    Warning::new(Reason::ClusterUnusable, entry.source.clone(), &message)
}

fn hub_name_conflict(claim: &Claim<'_>) -> Warning {
    let message = format!(
        "{} is not imported, because the name {name} is reserved for the hub's own member. Rename the cluster. If the cluster is the hub, create the member: {}",
        claim.origin,
        crds::command!("kubectl clusterrollout enroll {name}", name = claim.cluster.name),
        name = claim.cluster.name,
    );
    Warning::new(Reason::NameConflict, claim.entry.source.clone(), &message)
}

fn lost_credentials_reason(member: &str) -> String {
    let patch = json!({"spec": {"connection": {"type": "Agent", "kubeconfig": null}}});
    format!(
        "its credentials are missing. Restore them, or switch the member to an agent: {}",
        crds::command!("kubectl patch membercluster {member} --type=merge -p {patch}", member, patch)
    )
}

/// Describes why `rival` cannot have a member's name, and how to hand the member over to it.
pub(super) fn conflict_message(member: &ExistingMember, rival: &Owner) -> String {
    let holder = member.owner.as_ref().map_or_else(
        || "was not imported from an inventory".to_owned(),
        |owner| format!("belongs to {} in inventory {}", owner.origin, owner.inventory),
    );
    let patch = json!({"metadata": rival.to_metadata()});
    format!(
        "{} is not imported, because member {name} {holder}. Rename the cluster, or hand the member over: {}",
        rival.origin,
        crds::command!("kubectl patch membercluster {name} --type=merge -p {patch}", name = member.name, patch),
        name = member.name,
    )
}

#[cfg(test)]
mod tests {
    use super::super::Unreadable;
    use super::*;

    const INVENTORY: &str = "argo-cd";

    fn entry(name: &str, created_seconds: i64) -> Entry {
        let connection = ConnectionMethod::Kubeconfig("token: sesame".to_owned());
        let cluster = Ok(ListedCluster { name: name.to_owned(), labels: BTreeMap::new(), connection });
        Entry { source: None, created: Some(crds::time_from_millis(created_seconds * 1_000)), cluster }
    }

    fn listing(entries: &[(&str, Entry)]) -> Listing {
        let entries = entries.iter().map(|(origin, entry)| ((*origin).to_owned(), entry.clone())).collect();
        Listing { entries, ..Listing::default() }
    }

    fn owner(inventory: &str, origin: &str) -> Owner {
        Owner { inventory: inventory.to_owned(), origin: origin.to_owned() }
    }

    fn member(name: &str, owner: Option<Owner>) -> ExistingMember {
        ExistingMember { name: name.to_owned(), owner, ..ExistingMember::default() }
    }

    /// Returns the action for each member, with its origin, and the origins of the rivals.
    fn summarize(members: &[ExistingMember], listing: &Listing) -> Vec<String> {
        let plan = plan_sync(INVENTORY, Some("hub"), members, listing);
        let lines = plan.members.iter().map(|(name, plan)| {
            let action = match &plan.action {
                Action::Create(claim) => format!("create from {}", claim.origin),
                Action::Import(_, claim) => format!("import from {}", claim.origin),
                Action::Cordon(..) => "cordon".to_owned(),
                Action::Keep(_) => "keep".to_owned(),
            };
            let rivals: Vec<_> = plan.rivals.iter().map(|claim| claim.origin).collect();
            format!("{name}: {action} [{}]", rivals.join(" "))
        });
        lines.collect()
    }

    #[test]
    fn recorded_origin_keeps_its_name_in_every_state() {
        let hub = [member("prod", Some(owner(INVENTORY, "m")))];
        let rivals = [("a", entry("prod", 2)), ("z", entry("prod", 1))];
        let with = |own: Entry| listing(&[&rivals[..], &[("m", own)]].concat());
        assert_eq!(summarize(&hub, &with(entry("prod", 3))), ["prod: import from m [z a]"]);
        let unusable = Entry { cluster: Err("403".to_owned()), ..entry("prod", 3) };
        assert_eq!(summarize(&hub, &with(unusable)), ["prod: keep [z a]"]);
        assert_eq!(summarize(&hub, &listing(&rivals)), ["prod: cordon [z a]"]);
        assert_eq!(summarize(&hub, &with(entry("renamed", 3))), ["prod: cordon [z a]", "renamed: create from m []"]);
    }

    #[test]
    fn member_of_another_inventory_or_created_by_hand_is_kept() {
        for owner in [None, Some(owner("kubefed", "a"))] {
            let hub = [member("prod", owner)];
            assert_eq!(summarize(&hub, &listing(&[("a", entry("prod", 1))])), ["prod: keep [a]"]);
            assert_eq!(summarize(&hub, &Listing::default()), ["prod: keep []"]);
        }
    }

    #[test]
    fn free_name_goes_to_the_oldest_object() {
        let entries = [("a", entry("prod", 2)), ("b", entry("prod", 1)), ("c", entry("prod", 1))];
        assert_eq!(summarize(&[], &listing(&entries)), ["prod: create from b [c a]"]);
    }

    #[test]
    fn hub_member_is_imported_only_after_a_handover() {
        let listing = listing(&[("a", entry("hub", 1))]);
        let plan = plan_sync(INVENTORY, Some("hub"), &[], &listing);
        assert!(plan.members.is_empty(), "{plan:?}");
        assert_eq!(plan.warnings[0].reason, Reason::NameConflict);
        assert_eq!(summarize(&[member("hub", None)], &listing), ["hub: keep [a]"]);
        assert_eq!(summarize(&[member("hub", Some(owner(INVENTORY, "a")))], &listing), ["hub: import from a []"]);
    }

    #[test]
    fn unreadable_namespace_protects_only_its_own_members() {
        let hub = [
            member("east", Some(owner(INVENTORY, "Secret team/east"))),
            member("west", Some(owner(INVENTORY, "Secret team-b/west"))),
        ];
        let mut listing = Listing::default();
        listing.unreadable.insert("Secret team/".to_owned(), Unreadable { source: None, message: "403".to_owned() });
        assert_eq!(summarize(&hub, &listing), ["east: keep []", "west: cordon []"]);
        assert_eq!(plan_sync(INVENTORY, Some("hub"), &hub, &listing).warnings[0].reason, Reason::InventoryUnreadable);
    }

    #[test]
    fn missing_credentials_do_not_switch_a_member_to_an_agent() {
        let mut hub = [member("east", Some(owner(INVENTORY, "a")))];
        let mut own = entry("east", 1);
        let cluster = own.cluster.as_mut().unwrap();
        let agentless = hub[0].desired_connection(&cluster.connection);
        cluster.connection = ConnectionMethod::NoCredentials;
        let listing = listing(&[("a", own)]);
        assert_eq!(summarize(&hub, &listing), ["east: import from a []"]);
        hub[0].connection = agentless;
        assert_eq!(summarize(&hub, &listing), ["east: keep []"]);
        assert_eq!(plan_sync(INVENTORY, Some("hub"), &hub, &listing).warnings[0].reason, Reason::ClusterUnusable);
    }

    #[test]
    fn handover_command_quotes_the_origin() {
        let message = conflict_message(&member("prod", None), &owner("dir", "context a/'; id; '"));
        assert!(message.contains(r#""context a/'\''; id; '\''""#), "{message}");
    }

    #[test]
    fn debug_output_omits_credentials() {
        let logged = format!("{:?}", entry("east", 1));
        assert!(logged.contains("east") && !logged.contains("sesame"), "{logged}");
    }
}
