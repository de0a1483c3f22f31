//! A problem whose queries and remedy are kept apart from its text.

use crds::NextStep;

use super::format;

/// What a check has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// The evidence, as a lowercase fragment to embed in messages.
    pub text: String,
    /// The queries behind the evidence.
    pub queries: Vec<String>,
    /// The fix, if only the check knows it.
    pub remedy: Option<NextStep>,
}

impl Diagnosis {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    pub(crate) fn with_remedy(self, description: &str, command: Option<String>) -> Self {
        Self { remedy: Some(next_step(description, command)), ..self }
    }

    /// Returns the text followed by the remedy, for output that has only one line.
    pub fn text_with_remedy(&self) -> String {
        self.remedy.as_ref().map_or_else(|| self.text.clone(), |remedy| format!("{}. {remedy}", self.text))
    }

    /// Puts `context` and a colon before the text.
    pub(crate) fn with_context(self, context: &str) -> Self {
        Self { text: format!("{context}: {}", self.text), ..self }
    }
}

/// Returns a step within the bounds of the schema.
pub(crate) fn next_step(description: &str, command: Option<String>) -> NextStep {
    let shorten = |text: &str| format::truncate_middle(text.trim_end_matches('.'), format::MAX_MESSAGE_CHARS);
    NextStep { description: shorten(description), command: command.map(|command| shorten(&command)) }
}
