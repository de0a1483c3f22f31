//! The pages of the dashboard, computed on demand from the caches of any replica.
//!
//! Nothing runs without a client. Clients that watch the same page share one [`Feed`], and all pages share one thread
//! and a time budget.

mod actions;
mod freezes;
mod images;
mod index;
mod ladder;
mod list;
mod membership;
mod pages;
mod placement;
mod query;
mod text;
mod timeline;
mod types;
mod update;
mod verdict;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crds::Leader;
use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use serde_json::{Value, json};
use store::Leadership;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

pub(crate) use query::{PageKind, PageQuery, PageRequest};
pub(crate) use text::Text;
pub(crate) use timeline::{build_run_page, list_marks};
pub(crate) use update::{GZIP_HEADER, Update};

use crate::cache::Caches;
use crate::common::clock;
use crate::common::fair_pool::{NamedSemaphores, run_blocking};
use index::Index;
use pages::NotFound;

/// Interval at which a watched page is checked for changes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum interval between `time` events, which let a client distinguish a busy controller from a dead one.
const TIME_EVENT_INTERVAL: Duration = Duration::from_millis(1_500);
/// Interval at which caches that are loading are checked.
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Computing pages takes at most one part in this many of one thread's time.
const TIME_SHARE: u32 = 5;
/// Computation time that is available without a delay after a quiet period. Enough for the first view of a large fleet.
const BURST: Duration = Duration::from_secs(1);

/// Computes pages and keeps the watched ones up to date.
pub(crate) struct DashboardView {
    caches: Arc<Caches>,
    leadership: watch::Receiver<Leadership>,
    fleet: String,
    worker: Arc<tokio::sync::Mutex<(Index, TimeBudget)>>,
    /// Makes users take turns.
    turns: NamedSemaphores<(Priority, String)>,
    /// Admits one refresh at a time, so that a first view waits for at most one.
    refreshes: Semaphore,
    feeds: Mutex<HashMap<PageRequest, Weak<Feed>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Priority {
    FirstView,
    Refresh,
}

/// A token bucket of computation time.
struct TimeBudget {
    full_at: Instant,
}

impl TimeBudget {
    fn charge(&mut self, started: Instant, elapsed: Duration) {
        self.full_at = self.full_at.max(started) + elapsed * TIME_SHARE;
    }

    fn delay(&self, now: Instant) -> Duration {
        self.full_at.saturating_duration_since(now + BURST * TIME_SHARE)
    }
}

/// The latest content of a watched page. The task that refreshes it ends when the last receiver is dropped.
type Feed = watch::Receiver<Option<Frame>>;

#[derive(Clone)]
struct Frame {
    update: Update,
    /// The members whose heartbeat ages the page shows.
    members: Arc<[String]>,
    /// See [`Index::generation_of`].
    generation: u64,
    checked_at: Instant,
}

impl DashboardView {
    pub fn new(caches: Arc<Caches>, leadership: watch::Receiver<Leadership>, fleet: String) -> Arc<Self> {
        let worker = (Index::new(Arc::clone(&caches)), TimeBudget { full_at: Instant::now() });
        Arc::new(Self {
            caches,
            leadership,
            fleet,
            worker: Arc::new(worker.into()),
            turns: NamedSemaphores::new(1),
            refreshes: Semaphore::new(1),
            feeds: Mutex::default(),
        })
    }

    /// Returns the current leader and its term.
    pub fn leader(&self) -> Leader {
        let leadership = self.leadership.borrow().clone();
        let term = if leadership.leader.is_some() { leadership.term } else { 0 };
        Leader { id: leadership.leader, term }
    }

    /// Returns a page. `user` is empty for a request without a token.
    pub async fn get(&self, request: PageRequest, user: &str) -> Result<Value, NotFound> {
        let mut page = self.compute(Priority::FirstView, user, move |index| pages::render(index, &request)).await?;
        page.body["heartbeatAgeMillis"] = json!(self.heartbeat_ages(&page.members));
        Ok(page.body)
    }

    /// Returns a `page` event now and whenever the page changes, with `time` events in between. A slow client skips
    /// versions of the page.
    pub fn watch(self: Arc<Self>, request: PageRequest, user: String) -> impl Stream<Item = Update> {
        let feed = self.feed(request, user.clone());
        let mut receiver = Feed::clone(&feed);
        if receiver.borrow().is_some() {
            receiver.mark_changed();
        }
        let frames = futures::stream::unfold((receiver, feed), |(mut receiver, feed)| async move {
            tokio::time::timeout(TIME_EVENT_INTERVAL, receiver.changed()).await.unwrap_or(Ok(())).ok()?;
            let frame = receiver.borrow_and_update().clone();
            Some((frame, (receiver, feed)))
        });
        let mut sent = None;
        frames.flat_map(move |frame| {
            let time = self.time_event(frame.as_ref(), &user);
            let page = frame.map(|frame| frame.update);
            let page = page.filter(|page| sent.replace(page.uncompressed()) != Some(page.uncompressed()));
            futures::stream::iter(std::iter::once(time).chain(page))
        })
    }

    fn feed(self: &Arc<Self>, request: PageRequest, user: String) -> Arc<Feed> {
        let mut feeds = self.feeds.lock();
        feeds.retain(|_, feed| feed.strong_count() > 0);
        feeds.get(&request).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (sender, receiver) = watch::channel(None);
            let feed = Arc::new(receiver);
            let view = Arc::clone(self);
            feeds.insert(request.clone(), Arc::downgrade(&feed));
            // A separate task, because a stream whose client stops reading is not polled and would keep its turn.
            tokio::spawn(async move {
                tokio::select! {
                    () = sender.closed() => {}
                    () = view.refresh_feed(&sender, &request, &user) => {}
                }
            });
            feed
        })
    }

    async fn refresh_feed(&self, sender: &watch::Sender<Option<Frame>>, request: &PageRequest, user: &str) {
        loop {
            let previous = sender.borrow().clone();
            let request = request.clone();
            let priority = if previous.is_some() { Priority::Refresh } else { Priority::FirstView };
            let last_check = previous.as_ref().map(|frame| frame.checked_at);
            let mut frame = self.compute(priority, user, move |index| next_frame(index, &request, previous)).await;
            // Without a leader's changes the mirror may be out of date, so watchers see their page age.
            if !self.leadership.borrow().follows_leader() {
                frame.checked_at = last_check.unwrap_or(frame.checked_at);
            }
            sender.send_replace(Some(frame));
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    /// Runs `job` on a blocking thread with a current index, in the user's turn and within the time budget.
    async fn compute<T: Send + 'static>(
        &self,
        priority: Priority,
        user: &str,
        job: impl FnOnce(&mut Index) -> T + Clone + Send + 'static,
    ) -> T {
        // The semaphores are never closed.
        let _turn = self.turns.get(&(priority, user.to_owned())).acquire_owned().await;
        let _refresh = if priority == Priority::Refresh { self.refreshes.acquire().await.ok() } else { None };
        loop {
            let mut worker = Arc::clone(&self.worker).lock_owned().await;
            let delay = worker.1.delay(Instant::now());
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            // Watchers see their page age meanwhile.
            while !self.has_current_caches() {
                tokio::time::sleep(SYNC_POLL_INTERVAL).await;
            }
            let job = job.clone();
            let result = run_blocking(move || {
                let (index, budget) = &mut *worker;
                let started = Instant::now();
                index.apply_changes();
                let result = job(index);
                budget.charge(started, started.elapsed());
                result
            });
            let result = result.await;
            // A reload or an election may have begun during the job.
            if self.has_current_caches() {
                return result;
            }
        }
    }

    /// A reloading mirror has no assignments or reports. Until a new leader has listed the hub, every run would seem held.
    fn has_current_caches(&self) -> bool {
        self.caches.check_synced().is_ok() && !self.caches.hub.read().is_relisting(Instant::now())
    }

    /// Returns the values that change constantly. They are kept out of pages, so that a heartbeat changes no page.
    fn time_event(&self, frame: Option<&Frame>, user: &str) -> Update {
        let policies = self.caches.hub.read().policies.current().clone();
        let settings = self.caches.settings.get();
        let prometheus_urls: BTreeMap<_, _> =
            settings.sources.iter().filter_map(|source| Some((&source.name, source.external_url.as_ref()?))).collect();
        let data = json!({
            "freezes": freezes::active_freezes(&policies, clock::now()),
            "now": clock::now(),
            "fleet": self.fleet,
            "user": user,
            "leader": self.leader(),
            "prometheusUrls": prometheus_urls,
            "pageAgeMillis": frame.map(|frame| clock::millis(frame.checked_at.elapsed())),
            "heartbeatAgeMillis": frame.map(|frame| self.heartbeat_ages(&frame.members)),
        });
        Update::new("time", &data)
    }

    fn heartbeat_ages<'a>(&self, members: &'a [String]) -> BTreeMap<&'a String, u64> {
        let now = Instant::now();
        let heartbeats = self.caches.liveness.lock();
        members.iter().filter_map(|name| Some((name, clock::millis(heartbeats.heartbeat_age(name, now)?)))).collect()
    }
}

fn next_frame(index: &mut Index, request: &PageRequest, previous: Option<Frame>) -> Frame {
    let generation = index.generation_of(&request.kind);
    let checked_at = Instant::now();
    if let Some(previous) = previous.filter(|previous| previous.generation == generation) {
        return Frame { checked_at, ..previous };
    }
    let (body, members) = match pages::render(index, request) {
        Ok(page) => (page.body, page.members),
        // The stream stays open, because the object may be created later.
        Err(error) => (json!({"error": error.to_string()}), Vec::new()),
    };
    let update = Update::new("page", &body);
    // Compress here, where it counts toward the time budget.
    update.compressed();
    Frame { update, members: members.into(), generation, checked_at }
}

#[cfg(test)]
#[path = "view/view_test.rs"]
mod view_test;
