//! Gives each context in a kubeconfig directory the name of a member. No I/O.
//!
//! The cluster ID cannot identify a context, because it is unknown until the cluster answers.
//!
//! The members on the hub are the only memory, so names are the same after a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::inventory::member_name;

/// The context names that distributions give to every cluster, after conversion to a member name.
const GENERIC_NAMES: [&str; 6] =
    ["default", "kubernetes-admin-kubernetes", "kubernetes-admin-cluster-local", "microk8s", "admin", "local"];
/// The length of the hash that ends a name if nothing else is free.
const HASH_CHARS: usize = 6;

/// A context in a file.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub file: &'a str,
    pub name: &'a str,
    /// A hash of the context's name, server and CA, or `None` if the context is unusable.
    pub fingerprint: Option<String>,
}

/// Returns the text that the origins of all contexts in a file start with.
pub(super) fn origin_prefix(file: &str) -> String {
    format!("Context {file}/")
}

impl Context<'_> {
    pub fn origin(&self) -> String {
        origin_prefix(self.file) + self.name
    }
}

/// What holds the name of a member on the hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    /// A context of this directory, with the fingerprint that it had last.
    Context { origin: String, fingerprint: Option<String> },
    /// A member that was created by hand for a context in a directory.
    Manual,
    /// Any other member.
    Other,
}

/// Returns the member name of each origin. Only copies of one context share a name. An unusable context gets no new
/// name.
pub(super) fn assign_names(contexts: &[Context<'_>], members: &BTreeMap<String, Holder>) -> BTreeMap<String, String> {
    let mut names = keep_names(contexts, members);
    let mut taken: BTreeSet<String> = names.values().cloned().collect();
    let name_of = |context: &Context<'_>| Some((context.fingerprint.clone()?, names.get(&context.origin())?.clone()));
    let mut copies: BTreeMap<String, String> = contexts.iter().filter_map(name_of).collect();
    let mut clusters_by_name: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for context in contexts {
        clusters_by_name.entry(member_name(context.name)).or_default().extend(&context.fingerprint);
    }
    for context in contexts {
        if names.contains_key(&context.origin()) {
            continue;
        }
        let Some(fingerprint) = context.fingerprint.as_ref() else {
            continue;
        };
        let name = copies.entry(fingerprint.clone()).or_insert_with(|| {
            let own = member_name(context.name);
            let is_unique = clusters_by_name.get(&own).is_some_and(|clusters| clusters.len() == 1);
            // The name of a member with another owner stays a conflict, because that member may be this cluster.
            let own = own.filter(|own| match members.get(own) {
                _ if !is_unique || taken.contains(own) => false,
                Some(Holder::Context { .. }) => false,
                Some(Holder::Manual) => true,
                Some(Holder::Other) | None => !GENERIC_NAMES.contains(&own.as_str()),
            });
            let is_alone = contexts.iter().filter(|other| other.file == context.file).count() == 1;
            let is_free = |name: &String| !taken.contains(name) && !members.contains_key(name);
            own.or_else(|| fallback_names(context, is_alone).find(is_free)).unwrap_or_default()
        });
        taken.insert(name.clone());
        names.insert(context.origin(), name.clone());
    }
    names
}

/// Returns the origin that a member must record in place of `origin`, given the result of [`assign_names`].
///
/// A member also gives up an origin that now leads to another member's cluster. Otherwise, both members would claim that
/// origin when its address changes.
pub(super) fn find_new_origin(member: &str, origin: &str, names: &BTreeMap<String, String>) -> Option<String> {
    let holder = names.get(origin);
    if holder.is_some_and(|name| name == member) {
        return None;
    }
    let moved = names.iter().find(|(_, name)| *name == member).map(|(origin, _)| origin.clone());
    moved.or_else(|| holder.map(|_| format!("{origin} (replaced)")))
}

/// Returns the names of the contexts that have a member. A member follows its cluster to another file. Only if the
/// cluster is in no file does the member stay with its origin, whose new address or CA the cluster ID then verifies.
fn keep_names(contexts: &[Context<'_>], members: &BTreeMap<String, Holder>) -> BTreeMap<String, String> {
    let origins: Vec<String> = contexts.iter().map(Context::origin).collect();
    let mut names = BTreeMap::new();
    let mut kept = BTreeSet::new();
    for (same_origin, same_cluster) in [(true, true), (false, true), (true, false)] {
        for (name, holder) in members {
            let Holder::Context { origin, fingerprint } = holder else { continue };
            let is_match = |(context, candidate): &(&Context<'_>, &String)| {
                (!same_origin || *candidate == origin)
                    && (!same_cluster || (fingerprint.is_some() && context.fingerprint == *fingerprint))
                    && !names.contains_key(*candidate)
            };
            if !kept.contains(name)
                && let Some((_, found)) = contexts.iter().zip(&origins).find(is_match)
            {
                names.insert(found.clone(), name.clone());
                kept.insert(name);
            }
        }
    }
    names
}

/// Returns the names for a context that cannot have its own, best first. The sequence is endless.
fn fallback_names(context: &Context<'_>, is_alone_in_file: bool) -> impl Iterator<Item = String> {
    let stem = Path::new(context.file).file_stem().unwrap_or_default().to_string_lossy();
    let both = format!("{stem}-{}", context.name);
    let both_fit = both.len() <= crds::MAX_NAME_BYTES;
    let readable = [is_alone_in_file.then_some(&*stem), both_fit.then_some(both.as_str())];
    let readable: Vec<String> = readable.into_iter().flatten().filter_map(member_name).collect();
    // The end of an ARN or a GKE name is the cluster's own name.
    let own = member_name(context.name).unwrap_or_else(|| "cluster".to_owned());
    let tail = own[own.len().saturating_sub(crds::MAX_NAME_BYTES - HASH_CHARS - 1)..].to_owned();
    let origin = context.origin();
    readable.into_iter().chain((0..u32::MAX).filter_map(move |attempt| {
        member_name(&format!("{tail}-{}", crds::short_sha256(&format!("{origin}/{attempt}")).get(..HASH_CHARS)?))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names the contexts, each given as "file context cluster", and records the members as the sync does.
    fn sync(members: &mut BTreeMap<String, Holder>, directory: &[&str]) -> Vec<String> {
        let contexts = directory.iter().map(|line| {
            let words: Vec<&str> = line.split(' ').collect();
            Context { file: words[0], name: words[1], fingerprint: words.get(2).map(|at| format!("{} {at}", words[1])) }
        });
        let contexts: Vec<_> = contexts.collect();
        let names = assign_names(&contexts, members);
        for (name, holder) in members.iter_mut() {
            if let Holder::Context { origin, .. } = holder
                && let Some(new_origin) = find_new_origin(name, origin, &names)
            {
                *origin = new_origin;
            }
        }
        for context in contexts.iter().rev().filter(|context| context.fingerprint.is_some()) {
            let holder = Holder::Context { origin: context.origin(), fingerprint: context.fingerprint.clone() };
            if let entry @ Holder::Context { .. } =
                members.entry(names[&context.origin()].clone()).or_insert(holder.clone())
            {
                *entry = holder;
            }
        }
        assert_eq!(assign_names(&contexts, members), names, "a restart must change nothing");
        contexts.iter().map(|context| names.get(&context.origin()).cloned().unwrap_or_default()).collect()
    }

    #[test]
    fn member_stays_with_its_cluster_as_files_change() {
        let mut members = BTreeMap::new();
        for (change, directory, expected) in [
            ("first file", &["s20.yaml default A"][..], &["s20"][..]),
            ("added", &["s10.yaml default B", "s20.yaml default A"], &["s10", "s20"]),
            ("swapped", &["s10.yaml default A", "s20.yaml default B"], &["s20", "s10"]),
            ("renamed", &["a default B", "z default A"], &["s10", "s20"]),
            ("copied", &["a default B", "a.bak default B", "z default A"], &["s10", "s10", "s20"]),
            ("moved over another", &["a default A"], &["s20"]),
            ("old file name reused", &["a default A", "s10.yaml default C"], &["s20", "s10-default"]),
            ("broken", &["a default", "new default"], &["s20", ""]),
            ("new address", &["a default A2"], &["s20"]),
            ("restored", &["b default B"], &["s10"]),
            ("unique name", &["p prod D"], &["prod"]),
            ("name shared later", &["o prod E", "p prod D"], &["o", "prod"]),
            ("name of a removed cluster", &["q prod F"], &["q"]),
        ] {
            assert_eq!(sync(&mut members, directory), expected, "{change}");
        }
    }

    #[test]
    fn every_context_gets_its_own_dns_label() {
        let arn = format!("all arn:aws:eks:ap-southeast-2:123456789012:cluster/{}", "checkout-".repeat(3));
        let blue = format!("{arn}blue A");
        let green = format!("{arn}green B");
        let directory = [
            ("all gke_shop_europe-west1_prod C", "gke-shop-europe-west1-prod"),
            ("all shop/api-ocp-example-com:6443/kube:admin D", "shop-api-ocp-example-com-6443-kube-admin"),
            ("all prod-us E", "all-prod-us"),
            ("all Prod_US F", "prod-us-"),
            ("east.conf kubernetes-admin@kubernetes G", "east"),
            ("east.yaml kubernetes-admin@kubernetes H", "east-kubernetes-admin-kubernetes"),
            ("生产 生产 I", "cluster-"),
            (&blue, ""),
            (&green, ""),
        ];
        let names = sync(&mut BTreeMap::new(), &directory.map(|(line, _)| line));
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), directory.len(), "{names:?}");
        for (name, (_, start)) in names.iter().zip(directory) {
            assert!(name.starts_with(start) && crds::is_dns_label(name), "{name}");
        }
    }

    #[test]
    fn name_of_another_owner_is_claimed_only_by_a_context_with_that_name() {
        let members = [("default", Holder::Manual), ("prod", Holder::Other), ("edge", Holder::Other)];
        let mut members = members.map(|(name, holder)| (name.to_owned(), holder)).into();
        assert_eq!(
            sync(&mut members, &["a default A", "b prod B", "edge microk8s C"]),
            ["default", "prod", "edge-microk8s"]
        );
    }
}
