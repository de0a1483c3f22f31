//! Reads the manifests that a plan needs, on behalf of a user (rule 63).
//!
//! The hub has not admitted the submitted rollout, so neither its scopes nor its UID prove anything.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use crds::{Artifact, ClusterScopeRollout, ManifestBundle, Revision, Scopes};
use rollout_client::HubClient;

use super::diff::Payloads;
use crate::cache::Caches;
use crate::cache::hub::artifacts::ArtifactPuller;
use crate::delivery::manifests::PayloadCache;
use crate::server::ErrorResponse;
use crate::server::auth::login::auth_error_response;

/// The maximum number of revisions in one diff, including the new one. Each can take 8 MiB.
pub(super) const MAX_REVISIONS: usize = 4;

/// The sources of manifests, and the user who asks for them.
pub(super) struct PayloadReader<'a> {
    pub caches: &'a Caches,
    pub puller: &'a ArtifactPuller,
    pub stored: &'a PayloadCache,
    pub user_client: Option<&'a HubClient>,
    /// Whether the request came through a port-forward.
    pub is_local: bool,
}

impl PayloadReader<'_> {
    /// Returns the manifests of the rollout's artifact, if it has one.
    pub async fn read_artifact(&self, rollout: &ClusterScopeRollout) -> Result<Option<ManifestBundle>, ErrorResponse> {
        let Some(artifact) = &rollout.spec.artifact else { return Ok(None) };
        let invalid = |message: String| (StatusCode::UNPROCESSABLE_ENTITY, message);
        self.caches.settings.get().registries.find(artifact).map_err(invalid)?;
        self.authorize(&artifact.scopes(), Some(artifact)).await?;
        let cached = rollout.metadata.uid.as_ref().and_then(|uid| self.caches.hub.read().rollout_by_uid(uid).cloned());
        match cached.as_ref().and_then(|cached| cached.bundle()).filter(|(current, _)| *current == artifact) {
            Some((_, bundle)) => Ok(Some(bundle.clone())),
            None => self.puller.pull("plan", artifact).await.map(Some).map_err(|problem| invalid(problem.to_string())),
        }
    }

    /// Checks that the user may see a diff of a stored rollout, and adds those of its `revisions` that the store has.
    pub async fn read_revisions(
        &self,
        uid: &str,
        revisions: BTreeSet<&Revision>,
        payloads: &mut Payloads,
    ) -> Result<(), ErrorResponse> {
        let on_hub = self.caches.hub.read().rollout_by_uid(uid).map(|rollout| rollout.scopes());
        let is_stored = self.caches.mirror.read().rollout(uid).is_some();
        if let Some(scopes) = on_hub.or_else(|| is_stored.then(Scopes::unknown)) {
            self.authorize(&scopes, None).await?;
        }
        for revision in revisions {
            if payloads.contains_key(revision) || payloads.len() == MAX_REVISIONS {
                continue;
            }
            let stored = self.stored.get_with_bundle(uid, revision).await;
            let Some((full, bundle)) = stored.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?
            else {
                continue;
            };
            self.authorize(&Scopes::from_payload(&full.payload), full.payload.artifact()).await?;
            payloads.insert(revision.clone(), (full, bundle));
        }
        Ok(())
    }

    /// Requires the deploy verb. A port-forward without a login may already read every inline payload, so it is refused
    /// only the artifacts of a registry that is limited to namespaces.
    pub async fn authorize(&self, scopes: &Scopes, artifact: Option<&Artifact>) -> Result<(), ErrorResponse> {
        let denied =
            |status| Err((status, format!("reading this payload requires a login with the deploy verb on {scopes}")));
        let Some(hub) = self.user_client else {
            let without_scopes = |artifact: &Artifact| Artifact { url: artifact.url.clone(), ..Artifact::default() };
            let is_open = artifact
                .is_none_or(|artifact| self.caches.settings.get().registries.find(&without_scopes(artifact)).is_ok());
            return if self.is_local && is_open { Ok(()) } else { denied(StatusCode::UNAUTHORIZED) };
        };
        match hub.can_in_scopes("deploy", scopes).await {
            Ok(true) if scopes.resources().next().is_some() || artifact.is_none() => Ok(()),
            Ok(_) => denied(StatusCode::FORBIDDEN),
            Err(error) => Err(auth_error_response(&error)),
        }
    }
}
