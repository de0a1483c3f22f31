//! PromQL query templates with placeholders.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::sync::Arc;

use super::parts::{MemberForm, Part, Parts, PlaceholderValues, SourceField};
use super::query::{MemberPattern, Query, RequestCount};
use super::reads::requires_series;
use super::text::QueryText;
use crate::common::{Diagnosis, MemberName};
use crate::gate::serde_text::as_text;

/// The maximum number of workloads that a success rate measures. Each has a series on every member.
pub(crate) const MAX_WORKLOADS: usize = 32;

/// PromQL with `{{name}}` placeholders.
#[derive(Clone, Debug, Eq)]
pub struct Template {
    /// The source text. Templates with equal text are equal.
    text: String,
    parts: Arc<Parts>,
    /// Set for the built-in queries that count requests. It is not stored.
    count: Option<Box<RequestCount<Self>>>,
}

impl PartialEq for Template {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// The placeholder of each [`SourceField`], and what it stands for in a source without settings.
const SOURCE_FIELDS: [(SourceField, &str, &str); 4] = [
    (SourceField::ClusterLabel, "source.cluster", "cluster"),
    (SourceField::ClusterValue, "source.clusterValue", "{{cluster}}"),
    (SourceField::NamespaceLabel, "source.namespace", "namespace"),
    (SourceField::PodLabel, "source.pod", "pod"),
];

/// The error returned when a string is not a valid [`Template`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// An unknown placeholder.
    #[error(
        "unknown placeholder {{{{{0}}}}}: must be {{{{cluster}}}}, {{{{namespace}}}}, {{{{workload}}}}, {{{{pods}}}}, {{{{revision}}}}, {{{{labels.KEY}}}} or {{{{window}}}}"
    )]
    Unknown(String),
    /// The key in `{{labels.KEY}}` cannot be that of a label.
    #[error("KEY in {{{{labels.KEY}}}} must be a label key, such as zone or example.com/zone")]
    LabelKey,
    /// `{{` without `}}`.
    #[error("{{{{ must be followed by }}}}")]
    Unclosed,
    /// A variable of another tool, such as Grafana's `$cluster`. In a matcher, it would select nothing.
    #[error(
        "variable {0} is not substituted: use a placeholder such as {{{{cluster}}}} or {{{{labels.KEY}}}}, or write a literal $ as \\x24"
    )]
    Variable(String),
}

/// A placeholder that has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum UnresolvedPlaceholder {
    /// The member lacks the label with this key, or its value is empty.
    Label(String),
    /// The payload has no single namespace.
    Namespace,
    /// The payload has no single workload.
    Workload,
    /// The names of the pods cannot be derived from the payload.
    Pods,
    /// A check resolves to this namespace, in which the payload has no object.
    ForeignNamespace(String),
    /// A check uses this web source, which is not allowed for the namespaces of the payload.
    DeniedSource(String),
}

impl UnresolvedPlaceholder {
    /// Describes what is missing on `member`, and how to supply it.
    pub(crate) fn describe(&self, member: &MemberName) -> Diagnosis {
        match self {
            Self::Label(key) => Diagnosis::new(format!("cluster {member} has no value for label {key}")).with_remedy(
                "Correct the query, or run",
                Some(crds::command!("kubectl label --overwrite membercluster {member} {key}=VALUE", member, key)),
            ),
            Self::ForeignNamespace(name) => Diagnosis::new(format!("the payload has no object in namespace {name}"))
                .with_remedy("A Job or web check can only use a namespace of the payload", None),
            Self::DeniedSource(source) => {
                Diagnosis::new(format!("web source \"{source}\" is not allowed for the namespaces of the payload"))
                    .with_remedy("Extend its namespaces in the controller configuration", None)
            }
            Self::Namespace => Diagnosis::new("{{namespace}} needs a payload with exactly one namespace")
                .with_remedy("Write the namespace in the analysis", None),
            Self::Pods => Diagnosis::new("the pods to measure cannot be derived from the payload").with_remedy(
                &format!("List up to {MAX_WORKLOADS} workloads in spec.analysis.successRate.workloads (names over 56 characters need good and total), or set spec.analysis.timerOnly: true"),
                None,
            ),
            Self::Workload => Diagnosis::new("{{workload}} needs a payload with exactly one workload")
                .with_remedy("Write the name in the analysis", None),
        }
    }
}

impl std::str::FromStr for Template {
    type Err = TemplateError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(variable) = find_variable(text) {
            return Err(TemplateError::Variable(variable));
        }
        let template = Self::parse_stored(text)?;
        let is_invalid = |part: &Part| matches!(part, Part::Label(key) if !crds::is_label_key(key));
        if template.parts.placeholders().iter().any(is_invalid) { Err(TemplateError::LabelKey) } else { Ok(template) }
    }
}

fn split_parts(text: &str, parse: fn(&str) -> Result<Part, TemplateError>) -> Result<Vec<Part>, TemplateError> {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find("{{") {
        // In `{{{source.cluster}}="a"}`, the first brace opens the selector.
        let at = at + usize::from(rest.get(at..).is_some_and(|braces| braces.starts_with("{{{source.")));
        let (before, after) = rest.split_at(at);
        let (name, after) = after.get(2..).and_then(|after| after.split_once("}}")).ok_or(TemplateError::Unclosed)?;
        parts.push(Part::Text(before.to_owned()));
        parts.push(parse(name.trim())?);
        rest = after;
    }
    parts.push(Part::Text(rest.to_owned()));
    Ok(parts)
}

/// Returns the first variable in the syntax of Grafana, envsubst or Kustomize: `$name`, `${name}` or `$(name)`.
///
/// The capture groups of `label_replace` and names such as Java's `Outer$Inner` are not variables.
pub(crate) fn find_variable(text: &str) -> Option<String> {
    let is_word = |char: char| char.is_ascii_alphanumeric() || char == '_';
    text.match_indices('$').find_map(|(at, _)| {
        let before = text.get(..at)?;
        let after = text.get(at + 1..)?;
        let bracketed = after.strip_prefix(['{', '(']);
        let name = bracketed.unwrap_or(after).split(|char| !is_word(char)).next()?;
        let is_name = name.starts_with(|char: char| !char.is_ascii_digit()) && !text.contains(&format!("<{name}>"));
        let is_inside_word = bracketed.is_none() && before.ends_with(|char: char| char.is_ascii_alphanumeric());
        (is_name && !is_inside_word).then(|| format!("${name}"))
    })
}

/// Removes each `or vector(N)`, `or on() vector(N)` and `default N`, which would hide that a selector matches nothing.
fn remove_fallbacks(text: &str) -> String {
    fn strip_word<'t>(text: &'t str, word: &str) -> Option<&'t str> {
        let (start, end) = text.trim_end().split_at_checked(text.trim_end().len().checked_sub(word.len())?)?;
        end.eq_ignore_ascii_case(word).then_some(start)
    }
    let mut kept = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("vector") {
        let operator = [")", "(", "on"].into_iter().try_fold(before, strip_word).unwrap_or(before);
        let argument = after.trim_start().strip_prefix('(').and_then(|argument| argument.split_once(')'));
        let constant = argument.filter(|(number, _)| number.trim().parse::<f64>().is_ok());
        if let Some((operand, (_, after))) = strip_word(operator, "or").zip(constant) {
            kept.push_str(operand);
            rest = after;
        } else {
            kept.extend([before, "vector"]);
            rest = after;
        }
    }
    remove_defaults(&(kept + rest))
}

/// Removes each `default N` of `MetricsQL`.
fn remove_defaults(text: &str) -> String {
    let mut kept = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("default ") {
        let (number, tail) = after.split_at(after.find([' ', '\n', ')', ',']).unwrap_or(after.len()));
        let is_fallback = before.ends_with(char::is_whitespace) && number.parse::<f64>().is_ok();
        kept.extend([before, if is_fallback { "" } else { "default " }]);
        rest = if is_fallback { tail } else { after };
    }
    kept + rest
}

fn parse_part(name: &str) -> Result<Part, TemplateError> {
    match name {
        "cluster" => return Ok(Part::Cluster),
        "namespace" => return Ok(Part::Namespace),
        "workload" => return Ok(Part::Workload),
        "pods" => return Ok(Part::Pods),
        "revision" => return Ok(Part::Revision),
        "window" => return Ok(Part::Window),
        _ => {}
    }
    let key = name.strip_prefix("labels.").filter(|key| !key.is_empty());
    key.map(|key| Part::Label(key.to_owned())).ok_or_else(|| TemplateError::Unknown(name.to_owned()))
}

fn parse_built_in_part(name: &str) -> Result<Part, TemplateError> {
    let field = SOURCE_FIELDS.iter().find(|(_, placeholder, _)| *placeholder == name);
    field.map_or_else(|| parse_part(name), |(field, ..)| Ok(Part::Source(*field)))
}

impl Template {
    /// Parses the template of a stored run, which stays readable even if its label keys are invalid.
    fn parse_stored(text: &str) -> Result<Self, TemplateError> {
        Ok(Self { text: text.to_owned(), parts: Arc::new(Parts::new(split_parts(text, parse_part)?)), count: None })
    }

    /// Returns the keys of the member labels that the template has placeholders for.
    pub(crate) fn label_keys(&self) -> impl Iterator<Item = &String> {
        self.parts.placeholders().iter().filter_map(|part| if let Part::Label(key) = part { Some(key) } else { None })
    }

    /// Returns whether the template has a placeholder for the member label `key`.
    pub(crate) fn reads_label(&self, key: &str) -> bool {
        self.label_keys().any(|label| label == key)
    }

    /// Parses a built-in template. If parsing fails, the text is used unchanged as the query.
    ///
    /// It may have the placeholders of [`SOURCE_FIELDS`]. Its stored text has their defaults, and is a template that a user could write.
    pub(crate) fn builtin(text: &str) -> Self {
        let parts = split_parts(text, parse_built_in_part).unwrap_or_else(|_| vec![Part::Text(text.to_owned())]);
        let mut text = text.to_owned();
        for (_, placeholder, default) in SOURCE_FIELDS {
            text = text.replace(&format!("{{{{{placeholder}}}}}"), default);
        }
        Self { text, parts: Arc::new(Parts::new(parts)), count: None }
    }

    /// Returns the text of a user's template in parentheses, with a fixed range in place of `{{window}}`.
    pub(crate) fn over_seconds(&self, seconds: i64) -> String {
        let mut pieces = self.text.split("{{");
        let mut text = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let _ = match piece.split_once("}}") {
                Some((name, rest)) if name.trim() == "window" => write!(text, "{seconds}s{rest}"),
                _ => write!(text, "{{{{{piece}"),
            };
        }
        // The query can end with a comment.
        format!("({text}\n)")
    }

    /// Returns the template with another way to get its result.
    pub(crate) fn with_count(self, count: RequestCount<Self>) -> Self {
        Self { count: Some(Box::new(count)), ..self }
    }

    /// Returns the query that is sent instead of this one, if there is one.
    pub fn count(&self) -> Option<&RequestCount<Self>> {
        self.count.as_deref()
    }

    /// Returns the source text of the template.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns whether the template selects a single member.
    pub fn selects_member(&self) -> bool {
        self.parts.placeholders().iter().any(Part::selects_member)
    }

    pub(crate) fn has_window(&self) -> bool {
        self.parts.placeholders().contains(&Part::Window)
    }

    pub(crate) fn selects_pods(&self) -> bool {
        self.parts.placeholders().contains(&Part::Pods)
    }

    pub(crate) fn selects_workload(&self) -> bool {
        self.parts.placeholders().iter().any(|part| matches!(part, Part::Workload | Part::Pods))
    }

    /// Returns whether the template selects a single revision.
    pub fn selects_revision(&self) -> bool {
        self.parts.placeholders().contains(&Part::Revision)
    }

    /// Renders the template with dummy values, for syntax checks.
    pub fn render_example(&self) -> String {
        let values = PlaceholderValues {
            cluster: "cluster".into(),
            namespace: "namespace".into(),
            workload: "workload".into(),
            pods: "pods".into(),
            revision: "revision".into(),
            window_seconds: 60,
            ..PlaceholderValues::default()
        };
        self.parts.substitute(&values, MemberForm::Value)
    }

    /// Returns the template without constant fallbacks, so that its result is empty if its selectors match nothing.
    pub(crate) fn without_fallbacks(&self) -> Cow<'_, Self> {
        // Each decision renders the preflight of every waiting member.
        if !self.text.contains("vector") && !self.text.contains("default") {
            return Cow::Borrowed(self);
        }
        let strip =
            |part: &Part| if let Part::Text(text) = part { Part::Text(remove_fallbacks(text)) } else { part.clone() };
        Cow::Owned(Self {
            text: remove_fallbacks(&self.text),
            parts: Arc::new(Parts::new(self.parts.all().iter().map(strip).collect())),
            count: None,
        })
    }

    /// Removes fallbacks from the end until the result depends on a series, so that a mistyped selector has no data
    /// (rule 27). In `(errors or vector(0)) / total`, the fallback stays.
    pub(crate) fn requiring_series(self) -> Self {
        if requires_series(&self.text) {
            return self;
        }
        let lowercase = self.text.to_ascii_lowercase();
        let starts = lowercase.match_indices("or").map(|(at, _)| at);
        let defaults = lowercase.match_indices("default").map(|(at, _)| at.saturating_sub(1));
        for at in starts.chain(defaults).collect::<BTreeSet<_>>().into_iter().rev() {
            let Some((kept, rest)) = self.text.split_at_checked(at) else { continue };
            let candidate = [kept, &remove_fallbacks(rest)].concat();
            if candidate != self.text && requires_series(&candidate) {
                return Self::builtin(candidate.trim_end());
            }
        }
        self
    }

    /// Returns what follows the outermost `/`, unless the query already has a fallback for an empty numerator.
    pub(crate) fn denominator(&self) -> Option<Self> {
        let mut depth = 0_i32;
        let mut quote = None;
        let mut is_escaped = false;
        let mut code = Vec::new();
        for (at, char) in self.text.char_indices() {
            match (quote, char) {
                (Some(open), _) if char == open && !is_escaped => quote = None,
                (None, '"' | '\'' | '`') => quote = Some(char),
                // The key of a label placeholder can contain a slash.
                (None, '(' | '{') => depth += 1,
                (None, ')' | '}') => depth -= 1,
                _ => {}
            }
            is_escaped = char == '\\' && !is_escaped;
            code.extend(quote.is_none().then_some((at, char, depth)));
        }
        let &(slash, _, level) = code.iter().filter(|(_, char, _)| *char == '/').min_by_key(|(.., depth)| *depth)?;
        let end =
            code.iter().find(|(at, _, depth)| *at > slash && *depth < level).map_or(self.text.len(), |(at, ..)| *at);
        let denominator = self.text.get(slash + 1..end)?.trim();
        let is_query = denominator.contains(char::is_alphabetic) && *self.without_fallbacks() == *self;
        is_query.then(|| Self::builtin(denominator))
    }

    /// Returns the first placeholder that has no value.
    fn find_unresolved(&self, values: &PlaceholderValues) -> Option<UnresolvedPlaceholder> {
        // The remedy for the pods also supplies the namespace.
        if values.pods.is_empty() && self.selects_pods() {
            return Some(UnresolvedPlaceholder::Pods);
        }
        let mut missing =
            self.parts.placeholders().iter().filter(|part| part.value_in(values).is_none_or(str::is_empty));
        missing.find_map(|part| match part {
            Part::Label(key) => Some(UnresolvedPlaceholder::Label(key.clone())),
            Part::Namespace => Some(UnresolvedPlaceholder::Namespace),
            Part::Workload => Some(UnresolvedPlaceholder::Workload),
            Part::Source(SourceField::ClusterValue) => {
                values.source.cluster_value_from.clone().map(UnresolvedPlaceholder::Label)
            }
            Part::Text(_) | Part::Cluster | Part::Pods | Part::Revision | Part::Window | Part::Source(_) => None,
        })
    }

    /// Renders the template. Fails if a placeholder has no value, because an empty matcher would select other series.
    pub(crate) fn render(&self, values: &Arc<PlaceholderValues>) -> Result<Query, UnresolvedPlaceholder> {
        if let Some(unresolved) = self.find_unresolved(values) {
            return Err(unresolved);
        }
        let sent = &self.count().map_or(self, |count| &count.by_outcome).parts;
        let member_pattern = sent.member_placeholder().map(|placeholder| MemberPattern {
            marked: QueryText::new(sent, values, MemberForm::Mark),
            value: placeholder.value_in(values).map_or_else(String::new, str::to_owned),
        });
        let count = self.count().map(|count| RequestCount {
            by_outcome: QueryText::new(sent, values, MemberForm::Value),
            worst: count.worst,
        });
        Ok(Query {
            text: QueryText::new(&self.parts, values, MemberForm::Value),
            count,
            member_pattern,
            ..Query::default()
        })
    }
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

as_text!(Template, Template::parse_stored);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_99_label_key_is_refused_in_a_spec_and_quoted_for_a_stored_run() {
        "{{labels.topology.kubernetes.io/zone}} {{ labels.A_b }}".parse::<Template>().unwrap();
        for key in ["zone=a; echo MARK; echo zone", "--all", "a-", "a/b/c", "A.io/b"] {
            let text = format!("{{{{labels.{key}}}}}");
            assert_eq!(text.parse::<Template>(), Err(TemplateError::LabelKey), "{key}");
            assert!(serde_json::from_value::<Template>(text.into()).unwrap().reads_label(key));
        }
        let diagnosis = UnresolvedPlaceholder::Label("a; b".into()).describe(&"east".into());
        let command = diagnosis.remedy.unwrap().command.unwrap();
        assert_eq!(command, "kubectl label --overwrite membercluster east 'a; b'=VALUE");
    }

    fn render(text: &str, cluster: &str, zone: &str, window_seconds: i64) -> Query {
        let values = PlaceholderValues {
            cluster: cluster.into(),
            namespace: "shop".into(),
            workload: "checkout".into(),
            revision: "1f2e".into(),
            labels: [("zone".to_owned(), zone.to_owned())].into(),
            window_seconds,
            ..PlaceholderValues::default()
        };
        text.parse::<Template>().unwrap().render(&Arc::new(values)).unwrap()
    }

    fn render_with_test_values(text: &str) -> String {
        render(text, "m1", "a\"b\\c`é'\n", 90).text.to_string()
    }

    #[test]
    fn queries_for_different_members_share_a_pattern() {
        let pattern_of = |text: &str, cluster: &str| render(text, cluster, "east", 9).member_pattern;
        let member_pattern = |marked: &str, value: &str| {
            Some(MemberPattern { marked: marked.to_owned().into(), value: value.to_owned() })
        };
        let text = r#"n{c="{{cluster}}",ns="{{namespace}}"}[{{window}}] / m{c="{{ cluster }}"}"#;
        let marked = r#"n{c="{{member}}",ns="shop"}[9s] / m{c="{{member}}"}"#;
        assert_eq!(pattern_of(text, "m1"), member_pattern(marked, "m1"));
        assert_eq!(pattern_of(text, "m2"), member_pattern(marked, "m2"));
        assert_eq!(pattern_of(r#"n{z="{{labels.zone}}"}"#, "m1"), member_pattern(r#"n{z="{{member}}"}"#, "east"));
        assert_eq!(
            pattern_of(r#"n{c="{{cluster}}",z="{{labels.zone}}"}"#, "m1"),
            None,
            "two different placeholders identify the member"
        );
        assert_eq!(pattern_of("up[{{window}}]", "m1"), None, "no placeholder identifies a member");
    }

    #[test]
    fn rule_25_placeholders_are_substituted_and_escaped() {
        let text =
            r#"sum(increase(n{c="{{cluster}}",ns="{{ namespace }}",w="{{workload}}",r="{{revision}}"}[{{window}}]))"#;
        assert_eq!(render_with_test_values(text), r#"sum(increase(n{c="m1",ns="shop",w="checkout",r="1f2e"}[90s]))"#);
        assert_eq!(render_with_test_values(r#"n{z="{{labels.zone}}"}"#), r#"n{z="a\"b\\c\x60é\'\n"}"#);
        assert_eq!(render_with_test_values("up"), "up");
    }

    #[test]
    fn rule_25_unknown_placeholders_are_rejected() {
        for (text, expected) in [
            ("{{cluter}}", "unknown placeholder {{cluter}}"),
            ("{{labels.}}", "unknown placeholder"),
            ("n{{cluster", "followed by }}"),
            ("n{c='{{args.service-name}}'}", "unknown placeholder"),
            ("n{c='{{ .Name }}'}", "unknown placeholder"),
            ("n{c=~'{{ target }}'}", "unknown placeholder"),
            ("n{c='$cluster'}", "variable $cluster is not substituted"),
            ("n{c='prod_$region'}", "variable $region"),
            ("n{c='prod${REGION:=eu}'}", "variable $REGION"),
            ("n{c='$(CLUSTER)'}", "variable $CLUSTER"),
            ("rate(n[$__rate_interval])", "variable $__rate_interval"),
        ] {
            let error = text.parse::<Template>().unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn rule_25_other_dollar_signs_are_not_variables() {
        for text in ["n{p=~'a$|b$'}", "'$1' '${2}'", "'${zone}', 'z', '(?P<zone>.*)'", "n{class='Outer$Inner'}"] {
            assert_eq!(find_variable(text), None, "{text}");
        }
    }

    #[test]
    fn rule_26_constant_fallbacks_are_removed() {
        for (text, expected) in [
            ("sum(a) or vector(0)", "sum(a) "),
            ("(a OR on () vector( 1.5 )) / (b or\nvector(1))", "(a ) / (b )"),
            ("(a default 0) / b default 1.5", "(a ) / b "),
            ("is_default -1 default b", "is_default -1 default b"),
            ("a or vector(time())", "a or vector(time())"),
            ("vector(1) or vector_events", "vector(1) or vector_events"),
        ] {
            assert_eq!(remove_fallbacks(text), expected);
        }
    }

    #[test]
    fn rule_23_query_with_member_placeholder_is_per_member() {
        for (text, is_per_member) in
            [("up{c=\"{{cluster}}\"}", true), ("up{z=\"{{labels.z}}\"}", true), ("up[{{window}}]", false)]
        {
            assert_eq!(text.parse::<Template>().unwrap().selects_member(), is_per_member, "{text}");
        }
    }
}
