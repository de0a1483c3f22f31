//! Limits the number of open connections.
//!
//! A new connection is always admitted, and another one is evicted if necessary. Idle or stalled clients therefore
//! cannot lock others out.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Body;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::source::Source;

/// Time allowed for the final response to reach the client before the connection closes.
const CLOSE_DELAY: Duration = Duration::from_secs(1);

/// Tracks open connections in arrival order.
#[derive(Debug)]
pub(crate) struct ConnectionLimiter {
    max_connections: usize,
    choose_victim: fn(&SlotTable) -> Option<(Owner, u64)>,
    table: Mutex<SlotTable>,
}

#[derive(Debug, Default)]
struct SlotTable {
    next_slot_id: u64,
    /// The connections of each owner. No group is empty.
    groups: HashMap<Owner, BTreeMap<u64, Arc<ConnectionState>>>,
}

/// The client that a connection counts against.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Owner {
    Unauthenticated(Source),
    /// Authenticated clients without a username count as one.
    Authenticated(Option<Arc<str>>),
}

#[derive(Debug, Default)]
struct ConnectionState {
    /// Number of requests in flight.
    requests_in_flight: AtomicUsize,
    close: CancellationToken,
}

/// The slot of one open connection. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    entry: Mutex<TableEntry>,
    state: Arc<ConnectionState>,
}

/// A connection's entry in the table of a limiter. Dropping it removes the entry.
#[derive(Debug)]
struct TableEntry {
    limiter: Arc<ConnectionLimiter>,
    owner: Owner,
    slot_id: u64,
}

/// Marks a request as in flight until dropped.
#[derive(Debug)]
pub(crate) struct RequestGuard(Arc<ConnectionState>);

impl ConnectionLimiter {
    pub fn new(max_connections: usize) -> Arc<Self> {
        Arc::new(Self { max_connections, choose_victim: SlotTable::find_oldest, table: Mutex::default() })
    }

    /// Creates a limiter that lets the older half of the connections finish. The caller must limit their duration.
    ///
    /// After a restart, 10,000 agents open 2,700 connections per second. If each evicted the oldest of 512 handshakes, none
    /// that takes over 0.2s would ever finish, and the retries would never end.
    pub fn for_handshakes(max_connections: usize) -> Arc<Self> {
        Arc::new(Self { max_connections, choose_victim: SlotTable::find_median, table: Mutex::default() })
    }

    /// Acquires a slot. `source` is `None` for an authenticated connection. Returns the slot, and true if another
    /// connection was evicted to make room.
    pub fn acquire(self: &Arc<Self>, source: Option<Source>) -> (ConnectionSlot, bool) {
        let state = Arc::<ConnectionState>::default();
        let (entry, evicted) = self.insert(source.map_or(Owner::Authenticated(None), Owner::Unauthenticated), &state);
        (ConnectionSlot { entry: Mutex::new(entry), state }, evicted)
    }

    fn insert(self: &Arc<Self>, owner: Owner, state: &Arc<ConnectionState>) -> (TableEntry, bool) {
        let mut table = self.table.lock();
        let is_full = table.groups.values().map(BTreeMap::len).sum::<usize>() >= self.max_connections;
        let victim = if is_full { (self.choose_victim)(&table) } else { None };
        if let Some(evicted_state) = victim.as_ref().and_then(|(owner, slot_id)| table.remove(owner, *slot_id)) {
            evicted_state.close.cancel();
        }
        let slot_id = table.next_slot_id;
        table.next_slot_id += 1;
        table.groups.entry(owner.clone()).or_default().insert(slot_id, Arc::clone(state));
        (TableEntry { limiter: Arc::clone(self), owner, slot_id }, victim.is_some())
    }

    pub fn is_empty(&self) -> bool {
        self.table.lock().groups.is_empty()
    }
}

impl SlotTable {
    /// Returns the oldest connection of the owner with the most connections.
    ///
    /// Among authenticated connections, idle ones go first. An unauthenticated request does not protect its connection:
    /// stalled requests would fill the table, and each new connection would evict the previous new one.
    fn find_oldest(&self) -> Option<(Owner, u64)> {
        let (owner, slots) =
            self.groups.iter().max_by_key(|(_, slots)| (slots.len(), Reverse(slots.keys().next().copied())))?;
        if matches!(owner, Owner::Authenticated(_))
            && let Some((oldest_idle, _)) =
                slots.iter().find(|(_, state)| state.requests_in_flight.load(Ordering::Relaxed) == 0)
        {
            return Some((owner.clone(), *oldest_idle));
        }
        let (slot_id, _) = slots.first_key_value()?;
        Some((owner.clone(), *slot_id))
    }

    /// Returns the connection of median age among those of the owners with the most connections.
    fn find_median(&self) -> Option<(Owner, u64)> {
        let most = self.groups.values().map(BTreeMap::len).max()?;
        let largest = self.groups.iter().filter(|(_, slots)| slots.len() == most);
        let mut slots: Vec<_> = largest.flat_map(|(owner, slots)| slots.keys().map(move |id| (owner, *id))).collect();
        let middle = slots.len() / 2;
        let (_, (owner, slot_id), _) = slots.select_nth_unstable_by_key(middle, |(_, id)| *id);
        Some((Owner::clone(owner), *slot_id))
    }

    fn remove(&mut self, owner: &Owner, slot_id: u64) -> Option<Arc<ConnectionState>> {
        let slots = self.groups.get_mut(owner)?;
        let state = slots.remove(&slot_id);
        if slots.is_empty() {
            self.groups.remove(owner);
        }
        state
    }
}

impl ConnectionSlot {
    /// Moves this connection to a limiter of authenticated connections, where it counts against `user`. Returns true if
    /// another connection was evicted to make room.
    pub fn move_to(&self, limiter: &Arc<ConnectionLimiter>, user: Option<&str>) -> bool {
        let mut entry = self.entry.lock();
        let owner = Owner::Authenticated(user.map(Arc::from));
        if Arc::ptr_eq(&entry.limiter, limiter) && entry.owner == owner {
            return false;
        }
        // An ingress reuses a connection for several users. The change of owner must not evict another connection.
        entry.limiter.table.lock().remove(&entry.owner, entry.slot_id);
        let (new_entry, evicted) = limiter.insert(owner, &self.state);
        *entry = new_entry;
        evicted
    }

    /// Resolves when this connection must close.
    pub async fn closed(&self) {
        self.state.close.cancelled().await;
    }

    /// Closes this connection after a delay that lets the final response arrive.
    pub fn close_soon(&self) {
        let state = Arc::clone(&self.state);
        tokio::spawn(async move {
            tokio::time::sleep(CLOSE_DELAY).await;
            state.close.cancel();
        });
    }

    /// Marks a request as in flight until the returned guard is dropped.
    pub fn start_request(&self) -> RequestGuard {
        self.state.requests_in_flight.fetch_add(1, Ordering::Relaxed);
        RequestGuard(Arc::clone(&self.state))
    }
}

impl Drop for TableEntry {
    fn drop(&mut self) {
        self.limiter.table.lock().remove(&self.owner, self.slot_id);
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.requests_in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Wraps a response body so that the request counts as active until the body has been sent.
pub(crate) fn track_body(body: Body, active: RequestGuard) -> Body {
    Body::new(TrackedBody { body, _active: active })
}

struct TrackedBody {
    body: Body,
    _active: RequestGuard,
}

impl hyper::body::Body for TrackedBody {
    type Data = <Body as hyper::body::Body>::Data;
    type Error = <Body as hyper::body::Body>::Error;

    fn poll_frame(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<hyper::body::Frame<Self::Data>, Self::Error>>> {
        std::pin::Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> hyper::body::SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_closed(slot: &ConnectionSlot) -> bool {
        slot.state.close.is_cancelled()
    }

    #[test]
    fn oldest_and_newest_handshakes_survive_a_storm_from_one_or_many_sources() {
        for sources in [1, 100] {
            let limiter = ConnectionLimiter::for_handshakes(4);
            let addresses = (0..100).map(|index: u8| std::net::IpAddr::from([10, 0, 0, index % sources]));
            let slots: Vec<_> = addresses.map(|address| limiter.acquire(Some(address.into())).0).collect();
            let open: Vec<_> = (0..100).filter(|index| !slots[*index].state.close.is_cancelled()).collect();
            assert_eq!(open, [0, 1, 98, 99]);
        }
    }

    #[test]
    fn new_connection_evicts_the_oldest_idle_one() {
        let limiter = ConnectionLimiter::new(3);
        let (first, second, third) = (limiter.acquire(None).0, limiter.acquire(None).0, limiter.acquire(None).0);
        let request = first.start_request();
        let (fourth, evicted) = limiter.acquire(None);
        assert!(evicted);
        assert_eq!([&first, &second, &third, &fourth].map(is_closed), [false, true, false, false]);
        drop(third);
        assert!(!limiter.acquire(None).1, "a slot was free");
        drop(request);
        let _fifth = limiter.acquire(None);
        let _sixth = limiter.acquire(None);
        assert!(is_closed(&first), "the first connection is now idle");
    }

    #[test]
    fn user_with_many_connections_evicts_only_its_own() {
        let (anonymous, authenticated) = (ConnectionLimiter::new(3), ConnectionLimiter::new(3));
        let connect = |user| {
            let slot = anonymous.acquire(None).0;
            slot.move_to(&authenticated, Some(user));
            slot
        };
        let (reused, first, _second) = (connect("eve"), connect("eve"), connect("eve"));
        assert!(!reused.move_to(&authenticated, Some("ada")));
        let _flood: Vec<_> = (0..10).map(|_| connect("eve")).collect();
        assert_eq!([&reused, &first].map(is_closed), [false, true]);
    }

    #[test]
    fn oldest_connection_is_evicted_if_all_are_busy() {
        let limiter = ConnectionLimiter::new(2);
        let (first, second) = (limiter.acquire(None).0, limiter.acquire(None).0);
        let _both = (first.start_request(), second.start_request());
        let _third = limiter.acquire(None);
        assert_eq!([is_closed(&first), is_closed(&second)], [true, false]);
        drop((first, second));
        assert!(!limiter.is_empty());
    }

    #[test]
    fn unauthenticated_requests_do_not_protect_connections_and_sources_evict_their_own() {
        let source = |host| Some(Source::from(std::net::IpAddr::from([10, 0, 0, host])));
        let limiter = ConnectionLimiter::new(3);
        let (other, stalled) = (limiter.acquire(source(1)).0, limiter.acquire(source(2)).0);
        let _request = stalled.start_request();
        let (newcomer, _next) = (limiter.acquire(source(2)).0, limiter.acquire(source(2)));
        assert_eq!([&other, &stalled, &newcomer].map(is_closed), [false, true, false]);
        let _flood: Vec<_> = (0..10).map(|_| limiter.acquire(source(2))).collect();
        assert!(!is_closed(&other));
    }
}
