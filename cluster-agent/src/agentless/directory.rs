//! A directory of kubeconfigs, in which each context of each file is a member. The operator of the remote agent
//! controls these files, so their exec plugins and file references are allowed.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crds::{Connection, ConnectionType};
use kube::Client;
use kube::config::Kubeconfig;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::naming::{Context, Holder, assign_names, find_new_origin, origin_prefix};
use super::{AccessResult, MemberAccess};
use crate::cluster;
use crate::common::logging::with_causes;
use crate::inventory::{
    ConnectionMethod, Entry, ExistingMember, InventorySyncer, ListedCluster, Listing, Owner, Unreadable,
};

/// The member label that holds the fingerprint of its context, by which the context is found in a renamed file.
const FINGERPRINT_LABEL: &str = "rollout.example.com/context-hash";
/// The interval between scans of the directory.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between syncs of the members to the hub while the directory is unchanged.
const SYNC_INTERVAL: Duration = Duration::from_mins(1);

/// A kubeconfig directory and the name that identifies it across all remote agents.
#[derive(Clone, Debug)]
pub struct KubeconfigDirSettings {
    /// The path of the directory.
    pub path: PathBuf,
    /// The inventory name of its members.
    pub name: String,
}

/// The credentials in a directory, by member name and then by origin.
type DirMembers = BTreeMap<String, BTreeMap<String, AccessResult>>;
/// The credentials of each context, by file name and context name.
type Contexts = BTreeMap<(String, String), AccessResult>;
/// The files that cannot be read, by the prefix of their origins.
type UnreadableFiles = BTreeMap<String, Unreadable>;

/// A directory of kubeconfigs.
pub(super) struct KubeconfigDir {
    settings: KubeconfigDirSettings,
    members: Mutex<DirMembers>,
}

impl KubeconfigDir {
    pub(super) fn new(settings: KubeconfigDirSettings) -> Self {
        Self { settings, members: Mutex::default() }
    }

    /// Returns the credentials of the context that owns a member. A member that was created by hand has no owner, and
    /// uses the context that was given its name.
    pub(super) fn access(&self, member: &str, owner: Option<&Owner>) -> Option<AccessResult> {
        let members = self.members.lock();
        let contexts = members.get(member)?;
        let access = match owner {
            Some(owner) if owner.inventory == self.settings.name => contexts.get(&owner.origin),
            Some(_) => None,
            None => contexts.values().next(),
        };
        access.cloned()
    }

    /// Polls the directory and syncs its members to the hub. Returns only if the reader panics.
    pub(super) async fn watch(self: Arc<Self>, hub_kube_client: Client, changes: Arc<Notify>) -> &'static str {
        // The operator chooses the files, so a context may define the hub's member.
        let mut syncer = InventorySyncer::new(&hub_kube_client, &self.settings.name, None);
        let mut files = BTreeMap::new();
        let mut synced = None;
        let mut next_sync = Instant::now();
        loop {
            let path = self.settings.path.clone();
            let scan = tokio::task::spawn_blocking(move || read_kubeconfigs(&path, files)).await;
            let Ok((latest, unreadable)) = scan else { return "kubeconfig directory reader" };
            files = latest;
            let content = (contexts_in(&files), unreadable);
            if synced.as_ref() != Some(&content) || Instant::now() >= next_sync {
                let (contexts, unreadable) = &content;
                let result = self.sync(&mut syncer, contexts, unreadable, &changes).await;
                if let Err(error) = &result {
                    tracing::warn!(error = with_causes(error), "failed to sync the kubeconfig directory");
                }
                synced = matches!(result, Ok(true)).then_some(content);
                next_sync = Instant::now() + SYNC_INTERVAL;
            }
            tokio::time::sleep(SCAN_INTERVAL).await;
        }
    }

    /// Names the contexts and syncs their members. Returns false if a member is not in sync yet.
    async fn sync(
        &self,
        syncer: &mut InventorySyncer,
        contexts: &Contexts,
        unreadable: &UnreadableFiles,
        changes: &Notify,
    ) -> Result<bool, cluster::Error> {
        let existing = syncer.list_members().await?;
        let holders = existing.iter().map(|member| (member.name.clone(), self.holder_of(member))).collect();
        let (members, entries) = name_contexts(contexts, unreadable, &holders);
        let names =
            members.iter().flat_map(|(name, own)| own.keys().map(|origin| (origin.clone(), name.clone()))).collect();
        for member in &existing {
            if let Some(Holder::Context { origin, .. }) = holders.get(&member.name)
                && let Some(new_origin) = find_new_origin(&member.name, origin, &names)
            {
                syncer.change_origin(member, &new_origin).await?;
            }
        }
        *self.members.lock() = members;
        changes.notify_one();
        Ok(syncer.sync(&Listing { entries, unreadable: unreadable.clone() }).await)
    }

    fn holder_of(&self, member: &ExistingMember) -> Holder {
        let from_directory = Connection { connection_type: ConnectionType::Kubeconfig, ..Connection::default() };
        match &member.owner {
            Some(Owner { inventory, origin }) if *inventory == self.settings.name => {
                Holder::Context { origin: origin.clone(), fingerprint: member.labels.get(FINGERPRINT_LABEL).cloned() }
            }
            None if member.connection == from_directory => Holder::Manual,
            _ => Holder::Other,
        }
    }
}

/// Returns the kubeconfigs by file name, and the files that cannot be read.
///
/// An unreadable file keeps its previous content, because it may be partially written.
fn read_kubeconfigs(
    dir: &Path,
    previous_files: BTreeMap<String, Kubeconfig>,
) -> (BTreeMap<String, Kubeconfig>, UnreadableFiles) {
    let describe = |message| Unreadable { source: None, message };
    let entries = match std::fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Ok(entries) => entries,
        Err(error) => {
            return (
                previous_files,
                [(String::new(), describe(format!("'{}' cannot be read: {error}", dir.display())))].into(),
            );
        }
    };
    let mut files = BTreeMap::new();
    let mut unreadable = UnreadableFiles::new();
    for path in entries.iter().map(std::fs::DirEntry::path) {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        // Skip hidden entries, such as volume metadata and editor files. A broken link is unreadable, not removed.
        if name.starts_with('.') || path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            continue;
        }
        match kubeconfig::read(&path) {
            Ok(kubeconfig) => drop(files.insert(name, kubeconfig)),
            Err(reason) => {
                unreadable.insert(origin_prefix(&name), describe(reason.to_string()));
                previous_files.get(&name).into_iter().for_each(|entry| drop(files.insert(name.clone(), entry.clone())));
            }
        }
    }
    (files, unreadable)
}

fn contexts_in(files: &BTreeMap<String, Kubeconfig>) -> Contexts {
    let mut contexts = Contexts::new();
    for (file, kubeconfig) in files {
        for name in kubeconfig.contexts.iter().map(|context| &context.name) {
            let access = MemberAccess::from_context(kubeconfig, Some(name));
            let access = access.map_err(|reason| format!("kubeconfig '{file}' cannot be used: {reason}"));
            contexts.insert((file.clone(), name.clone()), access);
        }
    }
    contexts
}

/// Returns the credentials of each member, or why it has none, and the entries of all contexts by origin. No I/O.
fn name_contexts(
    contexts: &Contexts,
    unreadable: &UnreadableFiles,
    holders: &BTreeMap<String, Holder>,
) -> (DirMembers, BTreeMap<String, Entry>) {
    let described = contexts.iter().map(|((file, name), access)| Context {
        file,
        name,
        fingerprint: access.as_ref().ok().map(MemberAccess::fingerprint),
    });
    let described: Vec<_> = described.collect();
    let names = assign_names(&described, holders);
    let mut members = DirMembers::new();
    let mut entries = BTreeMap::new();
    for (context, access) in described.iter().zip(contexts.values()) {
        let origin = context.origin();
        let name = names.get(&context.origin());
        if let Some(name) = name {
            members.entry(name.clone()).or_default().insert(origin.clone(), access.clone());
        }
        let cluster = access.as_ref().map_err(Clone::clone).map(|access| ListedCluster {
            name: name.cloned().unwrap_or_default(),
            labels: [(FINGERPRINT_LABEL.to_owned(), access.fingerprint())].into(),
            connection: ConnectionMethod::KubeconfigDir,
        });
        entries.insert(origin, Entry { source: None, created: None, cluster });
    }
    for (name, holder) in holders {
        if let Holder::Context { origin, .. } = holder
            && let Some((_, file)) = unreadable.iter().find(|(prefix, _)| origin.starts_with(*prefix))
        {
            members.entry(name.clone()).or_insert_with(|| [(origin.clone(), Err(file.message.clone()))].into());
        }
    }
    (members, entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(context: &str) -> String {
        format!(
            "{{contexts: [{{name: '{context}', context: {{cluster: c, user: u}}}}], clusters: [{{name: c, cluster: {{server: \
             'https://c'}}}}], users: [{{name: u, user: {{exec: {{command: aws}}}}}}]}}"
        )
    }

    fn members_from_files(files: &BTreeMap<String, Kubeconfig>) -> (DirMembers, BTreeMap<String, Entry>) {
        name_contexts(&contexts_in(files), &UnreadableFiles::new(), &BTreeMap::new())
    }

    #[test]
    fn member_gets_only_the_context_that_owns_it_or_the_reason_why_not() {
        let file = |name: &str, text: &str| (name.to_owned(), Kubeconfig::from_yaml(text).unwrap());
        let files = [file("a", &config("prod")), file("b", "contexts: [{name: dev, context: {cluster: gone}}]")];
        let unreadable = [(origin_prefix("c"), Unreadable { source: None, message: "permission denied".to_owned() })];
        let holders = [("dev", "Context b/dev"), ("test", "Context c/test")];
        let holders =
            holders.map(|(name, origin)| (name.into(), Holder::Context { origin: origin.into(), fingerprint: None }));
        let dir = KubeconfigDir::new(KubeconfigDirSettings { path: PathBuf::new(), name: "dir".to_owned() });
        *dir.members.lock() = name_contexts(&contexts_in(&files.into()), &unreadable.into(), &holders.into()).0;
        let access = |member, inventory: &str, origin: &str| {
            dir.access(member, Some(&Owner { inventory: inventory.to_owned(), origin: origin.to_owned() }))
        };
        assert!(access("prod", "dir", "Context a/prod").unwrap().is_ok());
        assert_eq!(access("prod", "dir", "Context removed/prod"), None);
        assert_eq!(access("prod", "other-dir", "Context a/prod"), None);
        assert!(access("dev", "dir", "Context b/dev").unwrap().unwrap_err().contains("cluster 'gone'"));
        assert_eq!(access("test", "dir", "Context c/test"), Some(Err("permission denied".to_owned())));
    }

    #[test]
    fn contexts_become_members_and_broken_files_keep_previous_content() {
        let dir = std::env::temp_dir().join(format!("cluster-agent-kubeconfigs-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.join(name), text).unwrap();
        write("a", &config("Prod/EU"));
        write("b", &config("prod-us"));
        write("c", &config("prod_us"));
        write(".hidden", "[");
        let (files, problems) = read_kubeconfigs(&dir, BTreeMap::new());
        assert_eq!(problems, UnreadableFiles::new());
        let (members, entries) = members_from_files(&files);
        assert_eq!(members.keys().collect::<Vec<_>>(), ["b", "c", "prod-eu"]);
        assert_eq!(entries.keys().collect::<Vec<_>>(), ["Context a/Prod/EU", "Context b/prod-us", "Context c/prod_us"]);
        write("a", "[");
        let (reread, problems) = read_kubeconfigs(&dir, files.clone());
        assert_eq!((members_from_files(&reread).0, problems.len()), (members, 1));
        let (_, after_restart) = read_kubeconfigs(&dir, BTreeMap::new());
        assert_eq!(after_restart.keys().collect::<Vec<_>>(), ["Context a/"]);
        std::fs::remove_file(dir.join("a")).unwrap();
        assert_eq!(read_kubeconfigs(&dir, files.clone()).0.len(), 2);
        std::fs::remove_dir_all(&dir).unwrap();
        assert_eq!(read_kubeconfigs(&dir, files).0.len(), 3, "a missing directory keeps the previous content");
    }
}
