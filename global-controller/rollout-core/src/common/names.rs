//! The names of members, rollouts and stages. Each has its own type, so that one cannot be passed as another.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;

use persistent_map::Map;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

/// Defines a name that compares, hashes, prints and serializes like its text. The text is not validated.
macro_rules! define_name {
    ($(#[$attribute:meta])* $name:ident($text:ty)) => {
        $(#[$attribute])*
        #[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name($text);

        impl $name {
            /// Returns the name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(text.into())
            }
        }

        impl From<&String> for $name {
            fn from(text: &String) -> Self {
                Self::from(text.as_str())
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self(text.into())
            }
        }

        impl Deref for $name {
            type Target = str;

            fn deref(&self) -> &str {
                self.as_str()
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                self.as_str()
            }
        }

        impl AsRef<str> for $name {
            fn as_ref(&self) -> &str {
                self.as_str()
            }
        }

        impl PartialEq<str> for $name {
            fn eq(&self, other: &str) -> bool {
                self.as_str() == other
            }
        }

        impl PartialEq<&str> for $name {
            fn eq(&self, other: &&str) -> bool {
                self.as_str() == *other
            }
        }

        impl PartialEq<String> for $name {
            fn eq(&self, other: &String) -> bool {
                self.as_str() == other
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self.as_str(), formatter)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self.as_str(), formatter)
            }
        }
    };
}

define_name! {
    /// The name of a member cluster. A short one is stored inline, so that a lookup follows one pointer less.
    MemberName(SmolStr)
}

define_name! {
    /// The name of a `ClusterScopeRollout`.
    RolloutName(String)
}

define_name! {
    /// The name of a stage.
    StageName(String)
}

impl StageName {
    /// The empty name of the only stage of a rollout that lists no stages.
    pub const UNNAMED: &Self = &Self(String::new());

    /// Returns an owned [`Self::UNNAMED`]. Unlike `default`, it can initialize a static.
    pub(crate) const fn unnamed() -> Self {
        Self(String::new())
    }
}

/// A persistent map by member name.
pub type MemberMap<V> = Map<V, MemberName>;
