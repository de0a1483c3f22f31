//! The request for a page, and the searching, sorting and paging that all tables share.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::server::auth::visibility::Visibility;

/// Default and maximum number of rows of a table.
pub(super) const ROW_LIMITS: PageLimits = PageLimits { default: 50, max: 100 };

/// The number of rows in a page of a table.
#[derive(Clone, Copy)]
pub(super) struct PageLimits {
    /// Applies if the request sets no limit.
    pub default: usize,
    pub max: usize,
}

/// Maximum length of a search in bytes. Every word is compared with every row.
const MAX_SEARCH_BYTES: usize = 400;
/// Starts a word that matches a whole image reference.
const IMAGE_KEY: &str = "image=";
/// Starts a word that matches a whole version.
const VERSION_KEY: &str = "version=";

/// Everything that determines the content of a page.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PageRequest {
    pub kind: PageKind,
    pub query: PageQuery,
    pub visibility: Visibility,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum PageKind {
    Rollouts,
    Matrix,
    Images,
    Rollout(String),
    Clusters,
    Cluster(String),
}

/// The query parameters of a page. `docs/operations/dashboard.md` describes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default)]
pub(crate) struct PageQuery {
    pub watch: bool,
    pub(super) search: Search,
    pub(super) state: Option<DisplayState>,
    /// Lists only the rollouts that change this namespace.
    pub(super) namespace: Option<String>,
    pub(super) sort: Sort,
    pub(super) reverse: bool,
    pub(super) offset: usize,
    pub(super) limit: Option<usize>,
    pub(super) group: Option<Grouping>,
    /// On the page of a rollout, lists only the members of this group.
    pub(super) value: Option<String>,
    /// On the page of a rollout, also describes the restore of this revision.
    pub(super) restore: Option<String>,
}

/// The state of a row, most urgent first. Each table uses some of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum DisplayState {
    Attention,
    AtRisk,
    Approval,
    RolledBack,
    AwaitingRetry,
    Retrying,
    Postponed,
    Unreachable,
    Unknown,
    Updating,
    Paused,
    Pending,
    NotMeasured,
    Updated,
    Reachable,
}

impl DisplayState {
    /// Returns whether a member's reports may be out of date.
    pub fn is_stale(self) -> bool {
        matches!(self, Self::Unreachable | Self::Unknown)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Sort {
    #[default]
    State,
    Name,
    Version,
    Progress,
    Started,
}

/// How members are grouped. Written as `stage`, `cluster` or `label:KEY`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) enum Grouping {
    Stage,
    Cluster,
    Label(String),
}

impl TryFrom<String> for Grouping {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match text.strip_prefix("label:") {
            Some(key) => Ok(Self::Label(key.to_owned())),
            None if text == "stage" => Ok(Self::Stage),
            None if text == "cluster" => Ok(Self::Cluster),
            None => Err("expected stage, cluster or label:KEY"),
        }
    }
}

impl From<Grouping> for String {
    fn from(grouping: Grouping) -> Self {
        match grouping {
            Grouping::Stage => "stage".to_owned(),
            Grouping::Cluster => "cluster".to_owned(),
            Grouping::Label(key) => format!("label:{key}"),
        }
    }
}

/// Words that must all match, ignoring case. `KEY=VALUE` matches a whole label, `image=REFERENCE` a whole image, and other
/// words any part of a row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Search(Vec<String>);

impl TryFrom<String> for Search {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.len() > MAX_SEARCH_BYTES {
            return Err(format!("longer than {MAX_SEARCH_BYTES} bytes"));
        }
        // Scanners report docker.io/library/nginx for an image that manifests call nginx.
        let words = text.split_whitespace().map(|word| {
            let short = word.strip_prefix("docker.io/library/").or(word.strip_prefix("docker.io/"));
            // A digest identifies an image under any name and tag.
            let digest = word.find("@sha256:").map(|start| &word[start..]);
            digest.or(short).unwrap_or(word).to_lowercase()
        });
        Ok(Self(words.collect()))
    }
}

impl Search {
    /// Returns true if a word could match an image.
    pub fn may_match_images(&self) -> bool {
        self.0.iter().any(|word| may_match_image(word))
    }

    pub fn has_digest(&self) -> bool {
        self.0.iter().any(|word| word.contains("sha256:"))
    }

    pub fn has_version(&self) -> bool {
        self.0.iter().any(|word| word.starts_with(VERSION_KEY))
    }

    /// Returns true if any word matches the image.
    pub fn matches_image(&self, image: &str) -> bool {
        let image = image.to_lowercase();
        self.0
            .iter()
            .any(|word| word.strip_prefix(IMAGE_KEY).map_or_else(|| image.contains(word), |whole| whole == image))
    }

    /// Returns the words that no image can match.
    pub fn without_image_words(&self) -> Self {
        Self(self.0.iter().filter(|word| !may_match_image(word)).cloned().collect())
    }

    /// Returns the words that could match an image, and match none of these rows. A search for the clusters in `eu` must not
    /// find all that run `prometheus`.
    pub fn image_words_beyond(&self, rows: &[impl Row]) -> Self {
        let mut words: Vec<String> = self.0.iter().filter(|word| may_match_image(word)).cloned().collect();
        for row in rows {
            if words.is_empty() {
                break;
            }
            let text = text_of(row);
            words.retain(|word| !text.contains(word));
        }
        Self(words)
    }

    pub fn matches(&self, row: &impl Row) -> bool {
        if self.0.is_empty() {
            return true;
        }
        let text = text_of(row);
        self.0.iter().all(|word| {
            if word.contains('=') && !word.ends_with('=') {
                let image = word.strip_prefix(IMAGE_KEY);
                text.split_whitespace().any(|part| part == word || Some(part) == image)
            } else {
                text.contains(word)
            }
        })
    }
}

fn may_match_image(word: &str) -> bool {
    !word.contains('=') || word.starts_with(IMAGE_KEY)
}

fn text_of(row: &impl Row) -> String {
    format!("{} {}", row.name(), row.search_text()).to_lowercase()
}

/// Formats labels for [`Row::search_text`].
pub(super) fn label_text(labels: &BTreeMap<String, String>) -> String {
    labels.iter().flat_map(|(key, value)| [key, "=", value, " "]).collect()
}

/// Formats a version for [`Row::search_text`]. The version of several containers, such as `v2,v3`, also matches each tag.
pub(super) fn version_text(version: &str) -> String {
    version.split(',').chain([version]).flat_map(|tag| [VERSION_KEY, tag, " "]).collect()
}

/// A row of a table.
pub(super) trait Row {
    fn name(&self) -> &str;
    fn state(&self) -> DisplayState;
    /// Returns the searchable text other than the name.
    fn search_text(&self) -> String;
    /// Compares by a column other than the name and the state.
    fn compare(&self, other: &Self, sort: Sort) -> Ordering;
}

/// Compares numbers within the texts by value, so that `v1.9.0` comes before `v1.10.0`.
pub(super) fn natural_order(left: &str, right: &str) -> Ordering {
    fn parts(text: &str) -> impl Iterator<Item = (u8, usize, &[u8])> {
        let parts = text.as_bytes().chunk_by(|left, right| left.is_ascii_digit() && right.is_ascii_digit());
        parts
            .map(|part| (part.first().copied().filter(|byte| !byte.is_ascii_digit()).unwrap_or(b'0'), part.len(), part))
    }
    parts(left).cmp(parts(right))
}

/// One page of a table.
pub(super) struct Table<R> {
    pub rows: Vec<R>,
    /// The number of rows that match the search, by state.
    states: BTreeMap<DisplayState, usize>,
    /// The number of rows that match the search and the state.
    total: usize,
    offset: usize,
    limit: usize,
}

impl<R: Row> Table<R> {
    /// Filters, sorts and pages the rows.
    pub fn select(rows: impl IntoIterator<Item = R>, query: &PageQuery, limits: PageLimits) -> Self {
        let mut rows: Vec<R> = rows.into_iter().filter(|row| query.search.matches(row)).collect();
        let mut states = BTreeMap::new();
        for row in &rows {
            *states.entry(row.state()).or_default() += 1;
        }
        rows.retain(|row| query.state.is_none_or(|state| state == row.state()));
        rows.sort_by(|left, right| {
            let order = match query.sort {
                Sort::State => left.state().cmp(&right.state()),
                Sort::Name => Ordering::Equal,
                sort => left.compare(right, sort),
            };
            order.then_with(|| natural_order(left.name(), right.name()))
        });
        if query.reverse {
            rows.reverse();
        }
        let total = rows.len();
        let offset = query.offset;
        let limit = query.limit.unwrap_or(limits.default).clamp(1, limits.max);
        Self { rows: rows.into_iter().skip(offset).take(limit).collect(), states, total, offset, limit }
    }

    pub fn names(&self) -> Vec<String> {
        self.rows.iter().map(|row| row.name().to_owned()).collect()
    }

    pub fn to_json(&self, item: impl FnMut(&R) -> Value) -> Value {
        let mut body = json!({"states": self.states, "total": self.total, "offset": self.offset, "limit": self.limit});
        body["items"] = self.rows.iter().map(item).collect();
        body
    }
}
