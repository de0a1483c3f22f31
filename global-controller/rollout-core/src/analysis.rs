//! Applies gates to runs. Data flows down this list, and no module imports a later one:
//!
//! | Module | From | To |
//! |---|---|---|
//! | `sources`, `series` | A run, and when its members were updated | The series that its gate has |
//! | `probe` | Those series and the time | The queries that are due, each with a name |
//! | `measure` | Their results, and the state of a series | A `Reading` |
//! | `assess` | A run and its `Evidence` | A `GateReport`. Only this module calls the decision table. |
//! | `describe` | A reading or a report | Sentences, which no decision reads |
//! | `record`, `rounds` | A reading and its sentence | The facts to store, and the points of charts |
//!
//! Only evidence can pass or fail a gate. Empty results, errors and non-numeric values do neither (rule 27).

pub(crate) mod assess;
pub(crate) mod describe;
pub(crate) mod measure;
pub(crate) mod probe;
pub(crate) mod record;
pub(crate) mod rounds;
pub(crate) mod series;
pub(crate) mod sources;
