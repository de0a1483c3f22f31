//! The `gates` section: the default gate for rollouts that define none, and the Prometheus origins that rollouts may
//! reference by address.

use std::collections::BTreeMap;

use std::str::FromStr;

use crds::{GateMode, MeasuredFrom, MetricConvention, Percentage, QueryLanguage};
use rollout_core::{DefaultRate, GateSettings, Origin, Template};
use serde::Deserialize;

use super::web::WebSourceConfig;
use super::{Problems, SourceConfig};

/// Upper bound of `minRequests`.
const MAX_MIN_REQUESTS: u32 = 1_000_000_000;
/// Maximum number of allowed origins. Use a proxy for more.
const MAX_ORIGINS: usize = 64;

/// The raw `gates` section.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(super) struct Section {
    /// How a pause ends when no Prometheus server is configured.
    when_unconfigured: GateMode,
    /// Which side queries Prometheus, unless a rollout chooses.
    from: MeasuredFrom,
    success_rate: SuccessRateSection,
    allowed_prometheus_origins: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct SuccessRateSection {
    minimum: Option<String>,
    convention: Option<MetricConvention>,
    /// A PromQL template that counts successful requests.
    good: Option<String>,
    /// A PromQL template that counts all requests.
    total: Option<String>,
    /// A PromQL template for their mean duration in seconds.
    duration: Option<String>,
    min_requests: Option<u32>,
}

/// Validates the section. Omitted settings come from [`GateSettings::default`]. `source_configs` lists the Prometheus
/// servers. The result is only valid if no problems were added.
pub(super) fn validate(
    section: Section,
    source_configs: &[SourceConfig],
    web_sources: &BTreeMap<String, WebSourceConfig>,
    has_alertmanager: bool,
    problems: &mut Problems,
) -> GateSettings {
    let Section { when_unconfigured, from, success_rate, allowed_prometheus_origins } = section;
    let SuccessRateSection { minimum, convention, good, total, duration, min_requests } = success_rate;
    let default = DefaultRate::default();
    problems.require(good.is_some() == total.is_some(), "gates.successRate", || {
        "good and total must be set together".to_owned()
    });
    problems.require(duration.is_none() || good.is_some(), "gates.successRate.duration", || {
        "needs good and total".to_owned()
    });
    let min_requests = min_requests.unwrap_or(default.min_requests);
    problems.require((1..=MAX_MIN_REQUESTS).contains(&min_requests), "gates.successRate.minRequests", || {
        format!("{min_requests}: must be 1 to {MAX_MIN_REQUESTS}")
    });
    let language = source_configs.first().map(|source| source.query_language).unwrap_or_default();
    let success_rate = DefaultRate {
        minimum: parse_field::<Percentage>("minimum", minimum.as_deref(), problems).unwrap_or(default.minimum),
        convention,
        queries: check_query("good", good.as_deref(), language, problems).zip(check_query(
            "total",
            total.as_deref(),
            language,
            problems,
        )),
        duration: check_query("duration", duration.as_deref(), language, problems),
        min_requests,
        ..default
    };
    let allowed_origins = check_origins(&allowed_prometheus_origins, problems);
    let sources = source_configs.iter().map(|source| source.name.clone()).collect();
    let restricted_sources = source_configs.iter().filter(|source| !source.namespaces.is_empty());
    let namespaces = restricted_sources.map(|source| (source.name.clone(), source.namespaces.clone())).collect();
    let dialects = source_configs.iter().filter(|source| source.query_language != QueryLanguage::PromQl);
    let query_languages = dialects.map(|source| (source.name.clone(), source.query_language)).collect();
    GateSettings {
        when_unconfigured,
        from,
        labels: source_configs.iter().map(|source| (source.name.clone(), source.labels.clone())).collect(),
        sources,
        namespaces,
        query_languages,
        allowed_origins,
        web_sources: web_sources.iter().map(|(name, source)| (name.clone(), source.namespaces.clone())).collect(),
        has_alertmanager,
        success_rate,
    }
}

fn check_origins(texts: &[String], problems: &mut Problems) -> Vec<Origin> {
    let field = "gates.allowedPrometheusOrigins";
    problems.require(texts.len() <= MAX_ORIGINS, field, || {
        format!("{} entries: at most {MAX_ORIGINS} are allowed", texts.len())
    });
    let mut parse_origin = |(index, text): (usize, &String)| {
        let parsed = text.parse::<Origin>();
        problems.require(parsed.is_ok(), &format!("{field}[{index}]"), || {
            "must be a lowercase scheme, host and optional port without credentials, path or parameters, such as \
             https://prometheus.example.com:9090; an origin allows every path"
                .to_owned()
        });
        parsed.ok()
    };
    texts.iter().enumerate().filter_map(&mut parse_origin).collect()
}

fn check_query(name: &str, text: Option<&str>, language: QueryLanguage, problems: &mut Problems) -> Option<Template> {
    let query = parse_field::<Template>(name, text, problems)?;
    let problem = if language == QueryLanguage::PromQl { gate_query::validate_query(name, &query) } else { None };
    problems.require(problem.is_none(), &format!("gates.successRate.{name}"), || {
        problem.map(|problem| format!("'{}' {}", problem.value, problem.message)).unwrap_or_default()
    });
    Some(query)
}

fn parse_field<T>(name: &str, text: Option<&str>, problems: &mut Problems) -> Option<T>
where
    T: FromStr<Err: std::fmt::Display>,
{
    let parsed = text?.parse::<T>();
    let error = parsed.as_ref().err().map(ToString::to_string);
    problems.require(error.is_none(), &format!("gates.successRate.{name}"), || error.unwrap_or_default());
    parsed.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_section(text: &str) -> (GateSettings, String) {
        let mut problems = Problems::default();
        let section: Section = crds::yaml::from_str(text).unwrap();
        let settings = validate(
            section,
            &[SourceConfig::new("central", prometheus_query::Address::parse("prometheus:9090").unwrap())],
            &BTreeMap::new(),
            false,
            &mut problems,
        );
        (settings, problems.0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    }

    #[test]
    fn default_gate_requires_99_5_percent_of_100_requests() {
        let (settings, problems) = parse_section("{}");
        assert_eq!(problems, "");
        let DefaultRate { minimum, min_requests, convention, queries, .. } = settings.success_rate;
        assert_eq!((minimum.to_string().as_str(), min_requests), ("99.5%", 100));
        assert_eq!((convention, queries), (None, None));
    }

    #[test]
    fn configured_values_override_defaults() {
        let (settings, problems) =
            parse_section("{successRate: {minimum: '99%', convention: Istio, good: a, total: b, minRequests: 7}}");
        assert_eq!(problems, "");
        let DefaultRate { minimum, min_requests, convention, queries, .. } = settings.success_rate;
        assert_eq!((minimum.to_string().as_str(), min_requests), ("99%", 7));
        let (good, total) = queries.unwrap();
        assert_eq!((convention, good.as_str(), total.as_str()), (Some(MetricConvention::Istio), "a", "b"));
    }

    #[test]
    fn rule_46_no_origins_by_default_and_origins_have_no_path() {
        assert_eq!(parse_section("{}").0.allowed_origins, []);
        let (settings, problems) =
            parse_section("{allowedPrometheusOrigins: ['https://a:443', 'http://10.0.0.1:9090']}");
        let origins: Vec<String> = settings.allowed_origins.iter().map(ToString::to_string).collect();
        assert_eq!(
            (origins, problems),
            (vec!["https://a".to_owned(), "http://10.0.0.1:9090".to_owned()], String::new())
        );
        let (_, problems) = parse_section("{allowedPrometheusOrigins: ['https://a/base', '*']}");
        for index in [0, 1] {
            assert!(problems.contains(&format!("gates.allowedPrometheusOrigins[{index}]: must be")), "{problems}");
        }
    }

    #[test]
    fn all_problems_are_reported() {
        let (_, problems) = parse_section("{successRate: {minimum: '99.5', good: 'sum(', minRequests: 0}}");
        for expected in [
            "gates.successRate: good and total must be set together",
            "gates.successRate.minimum: \"99.5\" is not a percentage",
            "gates.successRate.minRequests: 0: must be 1 to",
            "gates.successRate.good: 'sum(' must be PromQL",
        ] {
            assert!(problems.contains(expected), "expected '{expected}' in {problems}");
        }
        assert!(
            parse_section("{successRate: {good: 'x{{clutser}}', total: y}}")
                .1
                .contains("unknown placeholder {{clutser}}")
        );
    }
}
