//! An administrator's tool, as `global-controller store` is one, that talks to one replica.

use std::path::Path;

use federated_store::admin::{self, Error};
use federated_store::{Member, Wish, backup};

pub struct Tool {
    pub client: reqwest::Client,
    pub urls: Vec<String>,
}

impl Tool {
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        admin::ask(&self.client, "test", &self.urls, &Wish::List).await
    }

    pub async fn add_learner(&self, number: u64, id: &str, url: &str) -> Result<Vec<Member>, Error> {
        admin::ask(&self.client, "test", &self.urls, &Wish::AddLearner { number, id: id.into(), url: url.into() }).await
    }

    pub async fn promote(&self, id: &str) -> Result<Vec<Member>, Error> {
        admin::ask(&self.client, "test", &self.urls, &Wish::Promote { id: id.into() }).await
    }

    pub async fn remove(&self, id: &str) -> Result<Vec<Member>, Error> {
        admin::ask(&self.client, "test", &self.urls, &Wish::Remove { id: id.into() }).await
    }

    pub async fn backup(&self, to: &Path) -> backup::Summary {
        backup::fetch(&self.client, "test", &self.urls, to).await.unwrap()
    }
}
