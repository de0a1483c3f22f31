//! A browser's connection to `kubectl clusterrollout dashboard`.

use e2e::kubectl::Kubectl;

pub struct LocalDashboard {
    pub http: reqwest::Client,
    pub url: String,
    pub cookie: String,
    _port_forward: tokio::process::Child,
}

impl LocalDashboard {
    /// Starts the command, and opens the link that it prints.
    pub async fn open(plugin: &Kubectl) -> Self {
        e2e::install_crypto_provider();
        let (port_forward, link) = plugin.start(&["dashboard"]).await.unwrap();
        let http = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none()).build().unwrap();
        let opened = http.get(&link).send().await.unwrap();
        let cookie = opened.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned();
        Self { http, url: link.split("/open/").next().unwrap().to_owned(), cookie, _port_forward: port_forward }
    }

    pub async fn get(&self, path: &str) -> reqwest::Result<reqwest::Response> {
        self.http.get(format!("{}{path}", self.url)).header("cookie", &self.cookie).send().await
    }
}
