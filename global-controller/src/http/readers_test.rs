//! Programs that read figures, while their rights change and the hub fails.

use std::sync::Arc;
use std::time::Duration;

use super::{KNOWN_FOR, Readers, TRUSTED_FOR};
use crate::http::test_users::Users;

/// A check that has just let "prometheus" read the figures.
async fn scraped() -> (Users, Arc<Readers>) {
    let (users, config) = Users::serve(&[("prometheus", "get /metrics")]).await;
    let readers = Readers::new(config);
    assert_eq!(scrape_after(&readers, Duration::ZERO).await, 200);
    (users, readers)
}

/// The status that "prometheus" gets when so much more time has passed.
async fn scrape_after(readers: &Readers, time: Duration) -> u16 {
    for at in readers.known().values_mut() {
        *at -= time;
    }
    readers.check("prometheus", "/metrics").await.map_or_else(|(status, _)| status.as_u16(), |()| 200)
}

#[tokio::test]
async fn a_reader_that_was_known_reads_on_for_a_day_without_the_hub_and_nobody_else_does() {
    let (users, readers) = scraped().await;
    users.break_down();
    assert_eq!(scrape_after(&readers, TRUSTED_FOR / 2).await, 200);
    assert!(readers.check("eve", "/metrics").await.is_err());
    assert!(readers.check("prometheus", "/debug/consistency").await.is_err());
    assert_ne!(scrape_after(&readers, TRUSTED_FOR / 2).await, 200, "the day counts from the hub's last yes");
}

#[tokio::test]
async fn a_right_that_is_taken_away_ends_within_a_minute_and_no_outage_brings_it_back() {
    let (users, readers) = scraped().await;
    users.allow("prometheus", "get /version");
    assert_eq!(scrape_after(&readers, Duration::ZERO).await, 200);
    assert_eq!(scrape_after(&readers, KNOWN_FOR).await, 403);
    users.break_down();
    assert_ne!(scrape_after(&readers, Duration::ZERO).await, 200);
}

#[tokio::test]
async fn a_token_that_the_hub_takes_no_more_ends_within_a_minute_and_no_outage_brings_it_back() {
    let (users, readers) = scraped().await;
    users.delete("prometheus");
    assert_eq!(scrape_after(&readers, KNOWN_FOR).await, 401);
    users.break_down();
    assert_ne!(scrape_after(&readers, Duration::ZERO).await, 200);
}
