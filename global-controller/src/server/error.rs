//! API errors and their HTTP responses.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use store::{ReadError, WriteError};

/// The reason why a request was rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    /// The client is not authenticated.
    #[error("{0}")]
    Unauthorized(String),
    /// The client is not authorized.
    #[error("{0}")]
    Forbidden(String),
    /// The agent does not reach the cluster that its member is bound to.
    #[error("{0}")]
    NotBound(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The client is rate limited and may retry later.
    #[error("{0}")]
    RateLimited(String),
    /// A transient failure. The client may retry on this or another replica.
    #[error("{0}")]
    Unavailable(String),
    /// Reading from the store failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Writing to the store failed.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// The request data could not be encoded as a record.
    #[error(transparent)]
    Encode(#[from] serde_json::Error),
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let reason = self.to_string();
        let status = match self {
            Self::Unauthorized(_) => StatusCode::UNAUTHORIZED,
            Self::Forbidden(_) => StatusCode::FORBIDDEN,
            Self::NotBound(_) => StatusCode::PRECONDITION_FAILED,
            Self::Invalid(_) | Self::Encode(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::RateLimited(_) => StatusCode::TOO_MANY_REQUESTS,
            Self::Unavailable(_) | Self::Read(_) | Self::Write(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        tracing::debug!(status = status.as_u16(), reason, "rejected a request");
        (status, reason).into_response()
    }
}
