//! The text of a query, which is rendered when it is first read.
//!
//! A round has dozens of queries for each member, of up to several kilobytes. Most are never read, because a hundred members are
//! sent as one batch, and only a query that does not pass is shown.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use serde::{Serialize, Serializer};

use super::parts::{MemberForm, Part, Parts, PlaceholderValues};

/// The text of a query. It compares, prints and serializes like a string.
#[derive(Clone, Default)]
pub struct QueryText {
    /// `None` if the text was given.
    source: Option<Source>,
    rendered: OnceLock<String>,
}

/// What a text is rendered from.
#[derive(Clone)]
struct Source {
    parts: Arc<Parts>,
    values: Arc<PlaceholderValues>,
    member: MemberForm,
}

impl QueryText {
    pub(super) fn new(parts: &Arc<Parts>, values: &Arc<PlaceholderValues>, member: MemberForm) -> Self {
        let source = Source { parts: Arc::clone(parts), values: Arc::clone(values), member };
        Self { source: Some(source), rendered: OnceLock::new() }
    }

    /// Returns the text.
    pub fn as_str(&self) -> &str {
        let render = |source: &Source| source.parts.substitute(&source.values, source.member);
        self.rendered.get_or_init(|| self.source.as_ref().map(render).unwrap_or_default())
    }

    /// Returns a key by which to group texts without rendering them. Texts with equal keys are equal. So are the keys of
    /// one template with the same values for its placeholders.
    pub fn key(&self) -> impl Hash + Eq + Copy {
        self.source.as_ref().ok_or_else(|| self.as_str())
    }
}

impl Source {
    /// Returns what replaces each placeholder: a text, or the seconds of the window.
    fn arguments(&self) -> impl Iterator<Item = (Option<&str>, Option<i64>)> {
        let is_substituted = |part: &&Part| self.member == MemberForm::Value || !part.selects_member();
        let placeholders = self.parts.placeholders().iter().filter(is_substituted);
        placeholders.map(|part| {
            (part.value_in(&self.values), matches!(part, Part::Window).then_some(self.values.window_seconds))
        })
    }
}

impl PartialEq for Source {
    fn eq(&self, other: &Self) -> bool {
        self.member == other.member && self.parts == other.parts && self.arguments().eq(other.arguments())
    }
}

impl Eq for Source {}

impl Hash for Source {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.parts.text_bytes().hash(hasher);
        self.arguments().for_each(|argument| argument.hash(hasher));
    }
}

impl From<String> for QueryText {
    fn from(text: String) -> Self {
        Self { source: None, rendered: text.into() }
    }
}

impl Deref for QueryText {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl PartialEq for QueryText {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key() || self.as_str() == other.as_str()
    }
}

impl Eq for QueryText {}

impl fmt::Display for QueryText {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.as_str(), formatter)
    }
}

impl fmt::Debug for QueryText {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), formatter)
    }
}

impl Serialize for QueryText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(parts: &[Part], values: &PlaceholderValues, member: MemberForm) -> QueryText {
        QueryText::new(&Arc::new(Parts::new(parts.to_vec())), &Arc::new(values.clone()), member)
    }

    #[test]
    fn keys_are_equal_exactly_if_the_texts_are_and_render_nothing() {
        let base = PlaceholderValues { cluster: "a".into(), window_seconds: 5, ..PlaceholderValues::default() };
        let all_values = [
            base.clone(),
            PlaceholderValues { cluster: "b".into(), ..base.clone() },
            PlaceholderValues { pods: "p".into(), ..base.clone() },
            PlaceholderValues { window_seconds: 6, ..base.clone() },
            PlaceholderValues { labels: [("zone".into(), "z".into())].into(), ..base },
        ];
        let name = |name: &str| Part::Text(name.to_owned());
        let templates = [
            vec![name("m"), Part::Cluster, Part::Window],
            vec![name("n"), Part::Cluster, Part::Window],
            vec![name("o"), Part::Pods, Part::Cluster, Part::Pods],
            vec![name("p"), Part::Label("zone".into())],
        ];
        let mut texts = Vec::new();
        for (parts, values) in templates.iter().flat_map(|parts| all_values.iter().map(move |values| (parts, values))) {
            texts.extend([MemberForm::Value, MemberForm::Mark].map(|member| text(parts, values, member)));
        }
        let pairs = || texts.iter().flat_map(|one| texts.iter().map(move |other| (one, other)));
        let by_key: Vec<_> = pairs().map(|(one, other)| one.key() == other.key()).collect();
        assert!(texts.iter().all(|text| text.rendered.get().is_none()));
        assert_eq!(by_key, pairs().map(|(one, other)| one.as_str() == other.as_str()).collect::<Vec<_>>());
    }
}
