//! Concurrency limits that keep one tenant from using the capacity of others.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// One semaphore per name, such as a tenant or a user. A semaphore is kept only while it is in use.
pub struct NamedSemaphores<Name = String> {
    permits: usize,
    semaphores: Mutex<HashMap<Name, Weak<Semaphore>>>,
}

impl<Name: Eq + Hash> NamedSemaphores<Name> {
    /// Gives each name this number of permits.
    pub fn new(permits: usize) -> Self {
        Self { permits, semaphores: Mutex::default() }
    }

    /// Returns the semaphore of `name`.
    pub fn get<Key>(&self, name: &Key) -> Arc<Semaphore>
    where
        Name: Borrow<Key>,
        Key: Eq + Hash + ToOwned<Owned = Name> + ?Sized,
    {
        let mut semaphores = self.semaphores.lock();
        semaphores.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let semaphore = Arc::new(Semaphore::new(self.permits));
            // Only before the map grows, because there can be a name for each of 10,000 members.
            if semaphores.len() == semaphores.capacity() {
                semaphores.retain(|_, semaphore| semaphore.strong_count() > 0);
            }
            semaphores.insert(name.to_owned(), Arc::downgrade(&semaphore));
            semaphore
        })
    }
}
