//! The choice between a write and its dry run.

/// Whether the API server stores the result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteMode {
    /// The result is stored.
    Persist,
    /// The request passes through validation and admission, but nothing is stored.
    DryRun,
}

impl WriteMode {
    pub(super) fn is_dry_run(self) -> bool {
        self == Self::DryRun
    }
}
