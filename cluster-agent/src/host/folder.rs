//! A folder of kubeconfigs: each context of each file is a member. Whoever runs the host has put them there, so programs
//! and files that they name are used.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kube::Client;
use kube::config::Kubeconfig;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Access;
use super::access::MAX_BYTES;
use crate::inventory::{Keeper, ListedCluster, Listing, Way, member_name};
use crate::lock::lock;
use crate::logging::with_causes;

/// The time between two looks into the folder.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The time between two looks at the members on the hub when the folder is as it was.
const KEEP_EVERY: Duration = Duration::from_mins(1);

/// A folder, and its name among those of all hosts.
#[derive(Clone, Debug)]
pub struct FolderSettings {
    /// The folder.
    pub path: PathBuf,
    /// The name under which its members are kept.
    pub name: String,
}

/// The members of a folder.
type Contexts = BTreeMap<String, FolderMember>;

/// A context that is a member.
#[derive(Clone, Debug, PartialEq)]
struct FolderMember {
    access: Access,
    origin: String,
}

/// A folder of kubeconfigs.
pub(super) struct Folder {
    settings: FolderSettings,
    members: Mutex<Contexts>,
}

impl Folder {
    pub(super) fn new(settings: FolderSettings) -> Self {
        Self { settings, members: Mutex::default() }
    }

    /// The access to a member of this folder.
    pub(super) fn access(&self, member: &str) -> Option<Access> {
        lock(&self.members).get(member).map(|known| known.access.clone())
    }

    /// Follows the folder for ever, and keeps its members on the hub.
    pub(super) async fn follow(self: Arc<Self>, hub: Client, news: Arc<Notify>) -> &'static str {
        let mut keeper = Keeper::new(&hub, &self.settings.name);
        let (mut files, mut said) = (BTreeMap::new(), Vec::new());
        let mut next_keep = Instant::now();
        loop {
            let path = self.settings.path.clone();
            let read = tokio::task::spawn_blocking(move || read(&path, files)).await;
            let Ok((now, mut complaints)) = read else { return "the reader of the folder" };
            files = now;
            let (contexts, twice) = contexts(&files);
            complaints.extend(twice);
            if complaints != said {
                for why in &complaints {
                    tracing::warn!(why, "a kubeconfig of the folder is not used");
                }
                said = complaints;
            }
            if *lock(&self.members) != contexts {
                lock(&self.members).clone_from(&contexts);
                next_keep = Instant::now();
                news.notify_one();
            }
            if Instant::now() >= next_keep {
                match keeper.keep(&listing(&contexts)).await {
                    Ok(()) => next_keep = Instant::now() + KEEP_EVERY,
                    Err(error) => tracing::warn!(error = with_causes(&error), "the folder's members are not all kept"),
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

fn listing(contexts: &Contexts) -> Listing {
    let listed = |(name, member): (&String, &FolderMember)| {
        let cluster = ListedCluster { name: name.clone(), labels: BTreeMap::new(), way: Way::Folder };
        (member.origin.clone(), cluster)
    };
    Listing { clusters: contexts.iter().map(listed).collect(), ..Listing::default() }
}

/// The kubeconfigs by file name, and what is wrong with others. A file that can't be read at this moment counts as it was:
/// it may be half written.
fn read(folder: &Path, before: BTreeMap<String, Kubeconfig>) -> (BTreeMap<String, Kubeconfig>, Vec<String>) {
    let entries = match std::fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) => return (before, vec![format!("'{}' can't be read: {error}", folder.display())]),
    };
    let (mut files, mut complaints) = (BTreeMap::new(), Vec::new());
    for path in entries.filter_map(|entry| entry.ok().map(|entry| entry.path())) {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        // Those of volumes, of editors and of others.
        if name.starts_with('.') || !path.is_file() {
            continue;
        }
        match read_file(&path) {
            Ok(kubeconfig) => drop(files.insert(name, kubeconfig)),
            Err(why) => {
                complaints.push(format!("'{name}': {why}"));
                before.get(&name).into_iter().for_each(|known| drop(files.insert(name.clone(), known.clone())));
            }
        }
    }
    (files, complaints)
}

fn read_file(path: &Path) -> Result<Kubeconfig, String> {
    let size = std::fs::metadata(path).map_err(|error: io::Error| error.to_string())?.len();
    if size > MAX_BYTES as u64 {
        return Err(format!("it has {size} bytes, at most {MAX_BYTES}"));
    }
    Kubeconfig::read_from(path).map_err(|error| with_causes(&error))
}

/// The members of all files, and which contexts are none. Pure.
fn contexts(files: &BTreeMap<String, Kubeconfig>) -> (Contexts, Vec<String>) {
    let (mut members, mut complaints) = (Contexts::new(), Vec::new());
    let contexts =
        files.iter().flat_map(|(file, known)| known.contexts.iter().map(move |one| (file, known, &one.name)));
    for (file, kubeconfig, context) in contexts {
        let origin = format!("context '{context}' of '{file}'");
        let Some(name) = member_name(context) else {
            complaints.push(format!("{origin}: its name fits no member"));
            continue;
        };
        match (members.get(&name), Access::of(kubeconfig, context)) {
            (Some(known), _) => complaints.push(format!("{origin}: {} is member '{name}' already", known.origin)),
            (None, Ok(access)) => drop(members.insert(name, FolderMember { access, origin })),
            (None, Err(why)) => complaints.push(format!("{origin}: {why}")),
        }
    }
    (members, complaints)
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

    #[test]
    fn each_context_of_each_file_is_a_member_and_a_broken_file_changes_nothing() {
        let folder = std::env::temp_dir().join(format!("cluster-agent-folder-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let write = |name: &str, text: &str| std::fs::write(folder.join(name), text).unwrap();
        write("a", &config("Prod/EU"));
        write("b", &config("prod-us"));
        write("c", &config("prod_us"));
        write(".hidden", "[");
        let (files, complaints) = read(&folder, BTreeMap::new());
        assert_eq!(complaints, Vec::<String>::new());
        let (members, complaints) = contexts(&files);
        assert_eq!(members.keys().collect::<Vec<_>>(), ["prod-eu", "prod-us"]);
        assert_eq!(complaints, ["context 'prod_us' of 'c': context 'prod-us' of 'b' is member 'prod-us' already"]);
        write("a", "[");
        let (again, complaints) = read(&folder, files.clone());
        assert_eq!((contexts(&again).0, complaints.len()), (members, 1));
        std::fs::remove_file(folder.join("a")).unwrap();
        assert_eq!(read(&folder, files.clone()).0.len(), 2);
        std::fs::remove_dir_all(&folder).unwrap();
        assert_eq!(read(&folder, files).0.len(), 3, "a folder that is away changes nothing");
    }
}
