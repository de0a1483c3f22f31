//! Creates a rollout's empty Secrets (rule 65).
//!
//! The agent sends only `create` requests for them. Such a request cannot overwrite a Secret, and its response never
//! contains the content of an existing one.

use crds::Manifest;
use kube::api::{DynamicObject, PostParams};
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::cluster::write_mode::WriteMode;
use crate::cluster::{self, Error};

/// The result of a request to create a Secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Creation {
    /// The Secret did not exist.
    Created,
    /// The Secret exists and is unchanged.
    AlreadyExists,
}

/// Creates the Secret unless it exists. Rejects a Secret that is not empty, without sending it.
pub async fn create(client: &Client, body: &Value, manager: &str, mode: WriteMode) -> Result<Creation, Error> {
    let operation = "create a Secret";
    let invalid = |message: String| Error::Status { operation, code: 422, message, causes: Vec::new() };
    let manifest = Manifest(body.clone());
    manifest.check_secret().map_err(|error| invalid(error.to_string()))?;
    let api: Api<DynamicObject> =
        cluster::api(client, &cluster::resource("", "v1", "Secret", "secrets"), &manifest.object().namespace);
    let mut secret: DynamicObject = serde_json::from_value(manifest.0).map_err(|error| invalid(error.to_string()))?;
    // The API server requires these keys, but no values.
    if secret.data["type"] == "kubernetes.io/tls" {
        for key in ["tls.crt", "tls.key"] {
            secret.data["data"][key] = json!("");
        }
    }
    let parameters = PostParams { dry_run: mode.is_dry_run(), field_manager: Some(manager.to_owned()) };
    let request = async {
        match api.create(&parameters, &secret).await {
            Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => Ok(Creation::AlreadyExists),
            response => response.map(|_| Creation::Created),
        }
    };
    cluster::call_mutation(operation, request).await
}
