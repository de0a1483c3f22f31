//! The authorities of one role, and which of them signs. No I/O.
//!
//! An authority gets a successor long before it ends. At first the successor is only trusted: it signs when everybody
//! has heard of it. Everybody hears of it within the life of a certificate, since each renewal brings the authorities.
//!
//! ```text
//! life of an authority  ├──────────────────────────────┼─────────┼─────────┼─────────┤
//!                                                      │ 3 lives │ 2 lives │ 1 life  │ of a certificate before its end
//!                                          a successor is made   │         its last certificate has ended
//!                                                                the successor signs
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use k8s_openapi::ByteString;
use mutual_tls::{Authority, AuthorityError, Role};

/// Lives of a certificate that an authority has left when it gets a successor, and when that one signs.
const SUCCESSOR_AT: u32 = 3;
const HANDOVER_AT: u32 = 2;

/// The endings of a certificate's and a key's name in a Secret; before them stands the second in which it was made.
const CERTIFICATE: &str = ".crt";
const KEY: &str = ".key";

/// The authorities of one role, the oldest first. All of them are trusted.
#[derive(Clone, Debug, Default)]
pub(super) struct Authorities(BTreeMap<String, Arc<Authority>>);

impl Authorities {
    /// Reads the data of a Secret.
    pub fn read(data: &BTreeMap<String, ByteString>) -> Result<Self, AuthorityError> {
        let text = |name: String| data.get(&name).map(|bytes| String::from_utf8_lossy(&bytes.0).into_owned());
        let mut all = BTreeMap::new();
        for made in data.keys().filter_map(|name| name.strip_suffix(CERTIFICATE)) {
            let certificate = text(format!("{made}{CERTIFICATE}")).unwrap_or_default();
            let key = text(format!("{made}{KEY}")).unwrap_or_default();
            all.insert(made.to_owned(), Arc::new(Authority::from_pem(&certificate, &key)?));
        }
        Ok(Self(all))
    }

    /// The authorities as data of a Secret.
    pub fn write(&self) -> BTreeMap<String, ByteString> {
        let files = self.0.iter().flat_map(|(made, authority)| {
            [
                (format!("{made}{CERTIFICATE}"), authority.certificate().to_owned()),
                (format!("{made}{KEY}"), authority.key()),
            ]
        });
        files.map(|(name, text)| (name, ByteString(text.into_bytes()))).collect()
    }

    /// Leaves out those that have ended, and adds a successor if it is time for one. True if anything changed.
    pub fn renew(&mut self, role: Role, now: SystemTime, lives: &Lives) -> Result<bool, AuthorityError> {
        let before = self.0.len();
        self.0.retain(|_, authority| authority.expires() > now);
        let mut changed = self.0.len() != before;
        if !self.0.values().any(|authority| authority.expires() > now + lives.certificate * SUCCESSOR_AT) {
            let made = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
            self.0.insert(format!("{made:012}"), Arc::new(Authority::new(role, now, lives.authority)?));
            changed = true;
        }
        Ok(changed)
    }

    /// The authority that signs: the oldest that lasts long enough.
    pub fn signing(&self, now: SystemTime, lives: &Lives) -> Option<&Arc<Authority>> {
        let mut lasting =
            self.0.values().filter(|authority| authority.expires() > now + lives.certificate * HANDOVER_AT);
        lasting.next().or_else(|| self.0.values().next_back())
    }

    /// The certificates of all of them, in PEM.
    pub fn trusted(&self) -> String {
        self.0.values().map(|authority| authority.certificate()).collect()
    }
}

/// The lifetimes of certificates and authorities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lives {
    /// The life of a certificate.
    pub certificate: Duration,
    /// The life of an authority: at least eight times as long.
    pub authority: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_hours(24);
    const LIVES: Lives = Lives { certificate: DAY, authority: DAY.saturating_mul(10) };

    /// The authorities after so many days, looked after each day, and the place of the one that signs.
    fn after(days: u32) -> (usize, usize) {
        let start = SystemTime::now();
        let mut all = Authorities::default();
        for day in 0..=days {
            all.renew(Role::Member, start + DAY * day, &LIVES).unwrap();
        }
        let signing = all.signing(start + DAY * days, &LIVES).unwrap();
        (all.0.len(), all.0.values().position(|one| Arc::ptr_eq(one, signing)).unwrap())
    }

    #[test]
    fn a_successor_is_trusted_for_the_life_of_a_certificate_before_it_signs() {
        assert_eq!([0, 6].map(after), [(1, 0), (1, 0)]);
        assert_eq!(after(7), (2, 0), "made, and only trusted");
        assert_eq!([8, 9].map(after), [(2, 1), (2, 1)], "signs, and the older one is trusted to its end");
        assert_eq!(after(10), (1, 0));
    }

    #[test]
    fn a_secret_keeps_them_as_they_are() {
        let mut all = Authorities::default();
        assert!(all.renew(Role::Replica, SystemTime::now(), &LIVES).unwrap());
        let mut read = Authorities::read(&all.write()).unwrap();
        assert_eq!(read.trusted(), all.trusted());
        assert!(!read.renew(Role::Replica, SystemTime::now(), &LIVES).unwrap(), "nothing is due");
    }
}
