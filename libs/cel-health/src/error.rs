//! The errors of validation and evaluation, and the limits that they name.

use crate::cost::MIB;

/// The maximum length of an expression in characters, as in the CRD schema.
pub(crate) const MAX_CHARS: usize = 1_024;
/// The maximum depth of an expression's syntax tree, which bounds the stack. Flux's examples stay below 12.
pub(crate) const MAX_DEPTH: u16 = 64;
/// The cost limit of one health check on one object. It is enough to filter a list of several thousand conditions.
pub(crate) const CHECK_COST_LIMIT: usize = 32 * MIB;
/// The cost limit of all health checks of a rollout. Each of 100 objects gets ten times a typical check's cost.
pub(crate) const TOTAL_COST_LIMIT: usize = 4 * CHECK_COST_LIMIT;

/// The reason that an expression is invalid or cannot be evaluated against an object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The expression has a syntax error.
    #[error("{message} at line {line}, column {column}")]
    Syntax {
        /// The parser's message.
        message: String,
        /// The line of the error, starting at 1.
        line: usize,
        /// The column of the error, starting at 1.
        column: usize,
    },
    /// The expression is empty.
    #[error("expression must not be empty")]
    Empty,
    /// The expression is longer than the schema allows.
    #[error("expression must be at most {MAX_CHARS} characters")]
    TooLong,
    /// The expression nests or chains too many operations.
    #[error("expression must be at most {MAX_DEPTH} operations deep")]
    TooDeep,
    /// The evaluation failed, for example because a field is missing or has an unexpected type.
    #[error("{0}")]
    Evaluation(String),
    /// The result of a condition depends on a macro over an empty list or map.
    #[error("expression iterates over an empty list or map")]
    EmptyRange,
    /// The result is not a boolean.
    #[error("expression did not evaluate to a boolean")]
    NotBoolean,
    /// The health check exceeds the cost limit for one object.
    #[error(
        "expression exceeds the cost limit of {} MiB of data processed per object; iterate over fewer items or build \
         smaller values",
        CHECK_COST_LIMIT / MIB
    )]
    TooCostly,
    /// The health checks of the rollout have used up their [`Budget`](crate::Budget).
    #[error(
        "the rollout's expressions exceed the total cost limit of {} MiB of data processed; simplify the expressions \
         or apply them to fewer objects",
        TOTAL_COST_LIMIT / MIB
    )]
    BudgetExhausted,
    /// The CEL library failed internally.
    #[error("internal error while evaluating the expression")]
    Internal,
}
