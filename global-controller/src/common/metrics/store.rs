//! Metrics that show whether the store can be read and written. They are set when they are scraped.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The state of the store, as this replica sees it.
#[derive(Default)]
pub(crate) struct StoreMetrics {
    pub unreadable_records: Gauge,
    pub format_unsupported: Gauge,
    pub unwritable: Gauge,
}

impl StoreMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Store records that exist but cannot be decoded";
        registry.register("store_unreadable_records", help, self.unreadable_records.clone());
        let help = "1 while the store has a newer format than this replica can read";
        registry.register("store_format_unsupported", help, self.format_unsupported.clone());
        let help = "1 while this replica cannot write to its volume or to etcd";
        registry.register("store_unwritable", help, self.unwritable.clone());
    }
}
