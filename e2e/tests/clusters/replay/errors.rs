//! A replay without a result says what it found instead.

use e2e::history::Spec;
use e2e::ports::Port;

use super::{load, one_bad_release};
use crate::common::assert_fails;

#[tokio::test]
async fn rule_100_wrong_address_label_namespace_and_workload_get_what_was_found_instead() {
    let past = load([Spec { cluster_label: Some("site"), ..one_bad_release("shop") }]).await;
    let spec = &past.history("shop").spec;

    let closed = Port::reserve().unwrap();
    let address = format!("127.0.0.1:{}", closed.number());
    let unreachable = past.plugin.run(&format!("http://{address}"), spec, &[]).await.unwrap();
    assert_fails(&unreachable, &[&address, "unreachable"]);

    assert_fails(&past.run("shop", &["--cluster-label", "region"]).await, &["region", "site", "--cluster-label"]);

    let elsewhere = Spec { namespace: "store".to_owned(), ..spec.clone() };
    assert_fails(&past.plugin.run(past.server.url(), &elsewhere, &[]).await.unwrap(), &["store", "shop"]);

    assert_fails(&past.run("shop", &["basket"]).await, &["basket", "cart"]);
}
