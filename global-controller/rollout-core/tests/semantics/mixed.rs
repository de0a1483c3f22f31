//! Scenarios that mix every kind of event, judged only by the public status and by what the members run.

mod available_actions;
mod event;
mod examples;
mod fleet;
mod oracle;
mod random;
mod regressions;
