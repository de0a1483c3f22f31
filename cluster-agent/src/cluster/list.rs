//! Lists objects page by page, and keeps only a summary of each object.

use std::fmt::Debug;

use kube::Api;
use kube::api::ListParams;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::limits::{self, LimitError, MAX_PAGES};
use crate::cluster::{Error, call};

/// Objects per page. A typical pod or node counts as 250 KiB, so a page takes less than half of the limit for a
/// response. Pages use quorum reads, because the API server ignores the limit when it serves from its cache.
const PAGE_SIZE: u32 = 100;
/// The divisor of the page size after a page that is too large. Three steps lead to a single object.
const SHRINK_FACTOR: u32 = 5;

/// What to do about a single object that exceeds the limit for a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnOversized {
    /// Omit the object, so that it does not block the rollouts that read the same list.
    Skip,
    /// Fail, because an incomplete list is unsafe.
    Fail,
}

/// Lists the objects that match `parameters` and maps them through `summarize`, dropping those for which it returns
/// `None`. Only the summaries count toward the caller's [`limits`] scope.
pub(crate) async fn list_mapped<K, T>(
    operation: &'static str,
    api: &Api<K>,
    mut parameters: ListParams,
    oversized: OnOversized,
    summarize: impl Fn(K) -> Option<T>,
) -> Result<Vec<T>, Error>
where
    K: Clone + DeserializeOwned + Debug,
    T: Serialize,
{
    let mut found = Vec::new();
    let mut page_size = PAGE_SIZE;
    for _ in 0..MAX_PAGES {
        parameters.limit = Some(page_size);
        let next = match limits::hold_responses(call(operation, api.list(&parameters))).await {
            Ok(page) => {
                let summaries: Vec<T> = page.items.into_iter().filter_map(&summarize).collect();
                limits::hold_value(operation, &summaries).map_err(|source| Error::TooLarge { operation, source })?;
                found.extend(summaries);
                // Without growth, one heavy page would make a long list exceed the limit on pages.
                page_size = (page_size + 1).min(PAGE_SIZE);
                page.metadata.continue_
            }
            Err(error) if error.is_oversized() && page_size > 1 => {
                page_size = (page_size / SHRINK_FACTOR).max(1);
                continue;
            }
            Err(error) if error.is_oversized() && oversized == OnOversized::Skip => {
                tracing::warn!(operation, "skipped an object that is too large");
                page_size = PAGE_SIZE;
                // The same page without the object's content provides the token for the next page.
                limits::hold_responses(call(operation, api.list_metadata(&parameters))).await?.metadata.continue_
            }
            Err(error) => return Err(error),
        };
        parameters.continue_token = next.filter(|token| !token.is_empty());
        if parameters.continue_token.is_none() {
            return Ok(found);
        }
    }
    limits::report(operation, LimitError::Pages);
    Err(Error::TooLarge { operation, source: LimitError::Pages })
}
