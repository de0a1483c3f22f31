//! Keeping `MemberCluster`s, and Secrets with their kubeconfigs, as an inventory wants them. Does I/O, except for
//! the choice of the steps.
//!
//! A member belongs to the inventory whose label it carries. One of the same name that somebody else has made is never
//! touched: a condition says so. A member that is gone is cordoned, under a field manager of its own, so that a person's
//! cordon stays when it is back. No workload is ever deleted.

use std::collections::BTreeMap;

use crds::{
    Connection, ConnectionType, HOSTS_NAMESPACE, KUBECONFIG_KEY, KUBECONFIG_LABEL, KubeconfigSecret, KubeconfigSource,
    MemberCluster, MemberClusterSpec, MemberClusterStatus,
};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::core::ApiResource;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use serde_json::{Value, json};

use super::{ListedCluster, Listing, Way};
use crate::cluster::{Error, call};
use crate::logging::with_causes;
use crate::reconcile::now;

/// Label of members with the inventory that they are from.
pub const INVENTORY_LABEL: &str = "rollout.example.com/inventory";
/// Annotation of members with the object that they are from.
const ORIGIN: &str = "rollout.example.com/origin";
/// Condition of members that are from an inventory: whether it still has them.
pub const LISTED: &str = "Listed";
/// Field managers: for what a member is, and for the cordon of one that is gone.
const MANAGER: &str = "cluster-inventory";
const CORDON_MANAGER: &str = "cluster-inventory-cordon";

/// A member as the hub has it.
#[derive(Clone, Debug, Default, PartialEq)]
struct KeptMember {
    labels: BTreeMap<String, String>,
    origin: Option<String>,
    connection: Connection,
    /// The inventory's last word on the member: true if it had it; none: it has said nothing yet.
    listed: Option<bool>,
}

impl KeptMember {
    fn of(object: &DynamicObject) -> Self {
        let part = |name: &str| object.data.get(name).cloned().unwrap_or_default();
        // Who can't be read is written anew.
        let spec: MemberClusterSpec = serde_json::from_value(part("spec")).unwrap_or_default();
        let status: MemberClusterStatus = serde_json::from_value(part("status")).unwrap_or_default();
        let listed = status.conditions.iter().find(|one| one.type_ == LISTED).map(|one| one.status == "True");
        let (labels, origin) = (object.labels().clone(), object.annotations().get(ORIGIN).cloned());
        Self { labels, origin, connection: spec.connection, listed }
    }

    /// True if the member is as its inventory wants it.
    fn is(&self, origin: &String, wanted: &ListedCluster) -> bool {
        let has_label = |(key, value): (&String, &String)| self.labels.get(key) == Some(value);
        self.listed == Some(true)
            && self.origin.as_ref() == Some(origin)
            && self.connection == connection(wanted)
            && wanted.labels.iter().all(has_label)
    }
}

/// The next thing to do about one member.
#[derive(Debug, PartialEq)]
enum Step<'a> {
    /// Make it.
    Create(&'a String, &'a ListedCluster),
    /// Bring it up to date.
    Update(&'a String, &'a ListedCluster),
    /// Keep it out of new waves: the inventory doesn't have it any more.
    Cordon(&'a str, &'a KeptMember),
}

/// The steps from the members that this inventory has on the hub to those that it wants. Pure.
fn steps<'a>(kept: &'a BTreeMap<String, KeptMember>, listing: &'a Listing) -> Vec<Step<'a>> {
    let wanted = listing.clusters.iter().filter_map(|(origin, cluster)| match kept.get(&cluster.name) {
        None => Some(Step::Create(origin, cluster)),
        Some(known) if known.is(origin, cluster) => None,
        Some(_) => Some(Step::Update(origin, cluster)),
    });
    let is_there = |name: &String, known: &KeptMember| {
        listing.clusters.values().any(|cluster| cluster.name == *name)
            || known.origin.as_ref().is_some_and(|origin| listing.unusable.contains(origin))
    };
    let gone = kept.iter().filter(|(name, known)| !is_there(name, known) && known.listed != Some(false));
    wanted.chain(gone.map(|(name, known)| Step::Cordon(name, known))).collect()
}

/// The way to a member, as its `MemberCluster` says it.
fn connection(cluster: &ListedCluster) -> Connection {
    let kubeconfig = match &cluster.way {
        Way::Agent => return Connection::default(),
        Way::Folder => None,
        Way::Kubeconfig(_) => {
            let secret_ref =
                KubeconfigSecret { name: secret_name(&cluster.name), key: KubeconfigSecret::default_key() };
            Some(KubeconfigSource { secret_ref })
        }
    };
    Connection { connection_type: ConnectionType::Kubeconfig, kubeconfig, endpoint: None }
}

fn secret_name(member: &str) -> String {
    format!("member-{member}")
}

/// Keeps the members of one inventory.
pub struct Keeper {
    inventory: String,
    members: Api<DynamicObject>,
    secrets: Api<Secret>,
    /// The kubeconfigs that were written, by member, so that each is written once.
    written: BTreeMap<String, Value>,
    /// The members of others whose name the inventory has too, and that were told so.
    taken: BTreeMap<String, String>,
}

impl Keeper {
    /// A keeper for the members of this inventory on the hub.
    pub fn new(hub: &Client, inventory: &str) -> Self {
        let members = Api::all_with(hub.clone(), &ApiResource::erase::<MemberCluster>(&()));
        let secrets = Api::namespaced(hub.clone(), HOSTS_NAMESPACE);
        Self { inventory: inventory.to_owned(), members, secrets, written: BTreeMap::new(), taken: BTreeMap::new() }
    }

    /// Brings the hub up to date. One member that can't be written keeps none of the others waiting.
    pub async fn keep(&mut self, listing: &Listing) -> Result<(), Error> {
        let own = ListParams::default().labels(&format!("{INVENTORY_LABEL}={}", self.inventory));
        let list = call("list the members of the inventory", self.members.list(&own)).await?;
        let kept: BTreeMap<_, _> = list.items.iter().map(|one| (one.name_any(), KeptMember::of(one))).collect();
        let uids: BTreeMap<_, _> = list.items.iter().map(|one| (one.name_any(), one.uid())).collect();
        let mut failure = None;
        for step in steps(&kept, listing) {
            if let Err(error) = self.take(&step).await {
                tracing::warn!(error = with_causes(&error), ?step, "a member of the inventory is not as it should be");
                failure = Some(error);
            }
        }
        self.written.retain(|name, _| listing.clusters.values().any(|cluster| cluster.name == *name));
        for cluster in listing.clusters.values() {
            let uid = uids.get(&cluster.name).cloned().flatten();
            if let (Way::Kubeconfig(kubeconfig), Some(uid)) = (&cluster.way, uid)
                && self.written.get(&cluster.name) != Some(kubeconfig)
                && let Err(error) = self.write_secret(&cluster.name, &uid, kubeconfig).await
            {
                tracing::warn!(member = cluster.name, error = with_causes(&error), "failed to write a kubeconfig");
                failure = Some(error);
            }
        }
        failure.map_or(Ok(()), Err)
    }

    async fn take(&mut self, step: &Step<'_>) -> Result<(), Error> {
        match step {
            Step::Create(origin, cluster) => {
                // With the label, or it would not be the inventory's own if this was all that could be written.
                let mut object = DynamicObject::new(&cluster.name, &ApiResource::erase::<MemberCluster>(&()));
                object.metadata.labels = Some([(INVENTORY_LABEL.to_owned(), self.inventory.clone())].into());
                object.data = json!({"spec": {"connection": connection(cluster)}});
                let parameters = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
                match call("make a member", self.members.create(&parameters, &object)).await {
                    Err(error) if error.is_conflict() => return self.say_taken(origin, cluster).await,
                    made => made.map(drop)?,
                }
                tracing::info!(member = cluster.name, origin, "a member joins from the inventory");
                self.apply(&cluster.name, self.body(origin, cluster), MANAGER).await?;
                self.say(&cluster.name, true, "Found", &format!("{origin} says so")).await
            }
            Step::Update(origin, cluster) => {
                self.apply(&cluster.name, self.body(origin, cluster), MANAGER).await?;
                // Whoever else has cordoned it still does.
                self.apply(&cluster.name, bare(&cluster.name), CORDON_MANAGER).await?;
                self.say(&cluster.name, true, "Found", &format!("{origin} says so")).await
            }
            Step::Cordon(name, known) => {
                let mut body = bare(name);
                body["spec"] = json!({"cordoned": true});
                self.apply(name, body, CORDON_MANAGER).await?;
                let origin = known.origin.as_deref().unwrap_or("what it was made from");
                tracing::warn!(member = name, origin, "a member is gone from the inventory, and cordoned");
                let text = format!(
                    "{origin} is gone: the member is cordoned, and its workloads stay. To forget it run kubectl delete mc {name}"
                );
                self.say(name, false, "Gone", &text).await
            }
        }
    }

    /// Says on somebody else's member that the inventory has another one of that name.
    async fn say_taken(&mut self, origin: &str, cluster: &ListedCluster) -> Result<(), Error> {
        let text = format!(
            "{origin} has this name too, and this MemberCluster was made by somebody else: it stays as it is. To hand it \
             over run kubectl label mc {} {INVENTORY_LABEL}={}",
            cluster.name, self.inventory
        );
        if self.taken.get(&cluster.name) != Some(&text) {
            self.say(&cluster.name, false, "NameTaken", &text).await?;
            self.taken.insert(cluster.name.clone(), text);
        }
        Ok(())
    }

    fn body(&self, origin: &str, cluster: &ListedCluster) -> Value {
        let mut labels = cluster.labels.clone();
        labels.insert(INVENTORY_LABEL.to_owned(), self.inventory.clone());
        let mut body = bare(&cluster.name);
        body["metadata"]["labels"] = json!(labels);
        body["metadata"]["annotations"] = json!({ORIGIN: origin});
        body["spec"] = json!({"connection": connection(cluster)});
        body
    }

    async fn apply(&self, name: &str, body: Value, manager: &str) -> Result<(), Error> {
        let parameters = PatchParams::apply(manager).force();
        call("write a member", self.members.patch(name, &parameters, &Patch::Apply(body))).await.map(drop)
    }

    async fn say(&self, name: &str, is_listed: bool, reason: &str, message: &str) -> Result<(), Error> {
        let mut body = bare(name);
        body["status"] = json!({"conditions": [{
            "type": LISTED, "status": if is_listed { "True" } else { "False" }, "reason": reason, "message": message,
            "lastTransitionTime": now(),
        }]});
        let parameters = PatchParams::apply(MANAGER).force();
        call("say what the inventory has", self.members.patch_status(name, &parameters, &Patch::Apply(body)))
            .await
            .map(drop)
    }

    /// Writes the kubeconfig of a member. The Secret goes with the `MemberCluster`.
    async fn write_secret(&mut self, member: &str, uid: &str, kubeconfig: &Value) -> Result<(), Error> {
        let name = secret_name(member);
        let owner = json!({
            "apiVersion": MemberCluster::api_version(&()), "kind": MemberCluster::kind(&()), "name": member, "uid": uid,
        });
        let body = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": name,
                "labels": {KUBECONFIG_LABEL: "true", INVENTORY_LABEL: self.inventory},
                "ownerReferences": [owner],
            },
            "data": {KUBECONFIG_KEY: super::base64(kubeconfig.to_string().as_bytes())},
        });
        let parameters = PatchParams::apply(MANAGER).force();
        call("write a kubeconfig", self.secrets.patch(&name, &parameters, &Patch::Apply(body))).await?;
        self.written.insert(member.to_owned(), kubeconfig.clone());
        Ok(())
    }
}

/// The body that names a `MemberCluster` and sets nothing.
pub(crate) fn bare(name: &str) -> Value {
    json!({
        "apiVersion": MemberCluster::api_version(&()),
        "kind": MemberCluster::kind(&()),
        "metadata": {"name": name},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(name: &str, region: &str) -> ListedCluster {
        let labels = [("region".to_owned(), region.to_owned())].into();
        ListedCluster { name: name.to_owned(), labels, way: Way::Kubeconfig(json!({})) }
    }

    fn place(name: &str) -> String {
        format!("KubeFedCluster fed/{name}")
    }

    fn listing(clusters: &[&ListedCluster]) -> Listing {
        let clusters = clusters.iter().map(|cluster| (place(&cluster.name), (*cluster).clone())).collect();
        Listing { clusters, ..Listing::default() }
    }

    /// The member as the hub has it after it was made.
    fn kept(cluster: &ListedCluster, is_listed: bool) -> KeptMember {
        let mut labels = cluster.labels.clone();
        labels.insert("team".to_owned(), "shop".to_owned());
        let (origin, connection) = (Some(place(&cluster.name)), connection(cluster));
        KeptMember { labels, origin, connection, listed: Some(is_listed) }
    }

    #[test]
    fn members_are_made_changed_and_cordoned_and_nothing_is_done_twice() {
        let (east, moved, west) = (cluster("east", "eu"), cluster("east", "us"), cluster("west", "us"));
        let hub = |members: &[(&ListedCluster, bool)]| -> BTreeMap<String, KeptMember> {
            members.iter().map(|(cluster, listed)| (cluster.name.clone(), kept(cluster, *listed))).collect()
        };
        let both = hub(&[(&east, true), (&west, true)]);
        assert_eq!(steps(&both, &listing(&[&east, &west])), []);
        assert_eq!(steps(&BTreeMap::new(), &listing(&[&east])), [Step::Create(&place("east"), &east)]);
        let (west_kept, only) = (kept(&west, true), listing(&[&moved]));
        assert_eq!(steps(&both, &only), [Step::Update(&place("east"), &moved), Step::Cordon("west", &west_kept)]);
        let after = hub(&[(&west, false)]);
        assert_eq!(steps(&after, &Listing::default()), [], "it is cordoned by now");
        assert_eq!(steps(&after, &listing(&[&west])), [Step::Update(&place("west"), &west)], "it is back");
    }

    #[test]
    fn a_member_whose_credentials_are_missing_for_a_moment_is_not_cordoned() {
        let east = cluster("east", "eu");
        let hub = [("east".to_owned(), kept(&east, true))].into();
        let unusable = Listing { unusable: [place("east")].into(), ..Listing::default() };
        assert_eq!(steps(&hub, &unusable), []);
    }

    #[test]
    fn a_step_is_logged_without_the_credentials_of_its_member() {
        let east = ListedCluster { way: Way::Kubeconfig(json!({"token": "sesame"})), ..cluster("east", "eu") };
        let logged = format!("{:?}", Step::Create(&place("east"), &east));
        assert!(logged.contains("east") && !logged.contains("sesame"), "{logged}");
    }

    #[test]
    fn only_what_has_credentials_is_looked_after_by_a_host() {
        let of = |way| connection(&ListedCluster { way, ..cluster("east", "eu") });
        assert_eq!(of(Way::Agent).connection_type, ConnectionType::Agent);
        assert_eq!(of(Way::Folder).kubeconfig, None);
        let secret = of(Way::Kubeconfig(json!({}))).kubeconfig.unwrap().secret_ref;
        assert_eq!((secret.name.as_str(), secret.key.as_str()), ("member-east", "kubeconfig"));
    }
}
