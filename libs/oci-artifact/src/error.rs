//! The errors of this crate.

use crds::BundleError;

/// The maximum length of untrusted text in a message, which may become a condition.
const MAX_QUOTED_CHARS: usize = 200;

/// The reason why an artifact cannot be transferred or read. Each message includes its causes.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The URL or the digest is malformed.
    #[error("'{0}' must be {1}")]
    Reference(String, &'static str),
    /// The Docker configuration is malformed.
    #[error("invalid Docker configuration: {0}")]
    DockerConfig(&'static str),
    /// The registry does not have the OCI manifest or the layer.
    #[error("{0} not found in the registry; check the URL and the digest, or push the artifact again")]
    NotFound(&'static str),
    /// The registry responded with 401 or 403, which many registries also do for a missing repository.
    #[error("unauthorized: the registry denied access; check the credentials, and that the repository exists")]
    Unauthorized,
    /// The registry returned other content than was requested.
    #[error("digest mismatch: the registry returned {actual} instead of {expected}")]
    DigestMismatch {
        /// The requested digest.
        expected: String,
        /// The digest of the response.
        actual: String,
    },
    /// The registry is unreachable, timed out or violated the protocol.
    #[error("registry request failed: {0}")]
    Request(String),
    /// The artifact is something else than manifests.
    #[error("the artifact is {0}; publish manifests with flux push artifact or kubectl clusterrollout render")]
    NotManifests(&'static str),
    /// The artifact is the input of Helm or Kustomize.
    #[error("{0}; render it first with kubectl clusterrollout render")]
    NotRendered(String),
    /// The layer is not a valid archive. The cause is omitted, because it may quote content.
    #[error("the layer is not a complete tar.gz archive")]
    Archive,
    /// The content exceeds a limit.
    #[error("{0}")]
    TooLarge(&'static str),
    /// The content is malformed or unsafe.
    #[error("{0}")]
    Invalid(String),
    /// The manifests do not fit into a bundle.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// An error in an archive entry or on a line.
    #[error("{0}: {1}")]
    At(String, Box<Self>),
}

impl Error {
    /// Returns true if the artifact's content exceeds a limit.
    #[cfg(test)]
    pub(crate) fn is_too_large(&self) -> bool {
        match self {
            Self::TooLarge(_) | Self::Bundle(BundleError::TooLarge(_) | BundleError::ObjectTooLarge(_)) => true,
            Self::At(_, error) => error.is_too_large(),
            _ => false,
        }
    }

    pub(crate) fn invalid(message: &str) -> Self {
        Self::Invalid(message.to_owned())
    }

    pub(crate) fn in_entry(self, path: &str) -> Self {
        Self::At(format!("entry '{}'", printable(path)), Box::new(self))
    }

    pub(crate) fn on_line(self, line: usize) -> Self {
        Self::At(format!("line {line}"), Box::new(self))
    }

    pub(crate) fn request(error: &dyn std::error::Error) -> Self {
        let causes = std::iter::successors(Some(error), |error| (*error).source());
        Self::Request(causes.map(|cause| printable(&cause.to_string())).collect::<Vec<_>>().join(": "))
    }
}

/// Omits the URL, because registries redirect to signed URLs.
impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Self {
        Self::request(&error.without_url())
    }
}

/// Shortens untrusted text, and replaces its control characters.
pub(crate) fn printable(text: &str) -> String {
    crds::truncate_middle(text, MAX_QUOTED_CHARS).replace(char::is_control, " ")
}
