//! The reasons why a request is refused, as answers.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use federated_store::{ReadError, WriteError};

/// The reason why a request was refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    /// The caller has not said who it is.
    #[error("{0}")]
    Unauthorized(String),
    /// The caller may not do this.
    #[error("{0}")]
    Forbidden(String),
    /// The request asks for what it can't have.
    #[error("{0}")]
    Unfit(String),
    /// The caller has asked for too much; it may try again in a while.
    #[error("{0}")]
    TooMuch(String),
    /// The request may be tried again, here or at another replica.
    #[error("{0}")]
    Unavailable(String),
    /// The store can't be read now.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The store can't be written now.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// The caller's data can't be made a record.
    #[error(transparent)]
    Encode(#[from] serde_json::Error),
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let reason = self.to_string();
        let status = match self {
            Self::Unauthorized(_) => StatusCode::UNAUTHORIZED,
            Self::Forbidden(_) => StatusCode::FORBIDDEN,
            Self::Unfit(_) | Self::Encode(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::TooMuch(_) => StatusCode::TOO_MANY_REQUESTS,
            Self::Unavailable(_) | Self::Read(_) | Self::Write(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        tracing::debug!(status = status.as_u16(), reason, "refused a request");
        (status, reason).into_response()
    }
}
