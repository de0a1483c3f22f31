//! The analysis templates and strategies that rollouts reference, and the versions that a run has pinned (rules 70 and 72).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::short_sha256;
use serde::{Deserialize, Serialize};

use crate::model::{FieldLimit, JsonSize, NamedStrategy, Problem, strategy_key};

/// The limit on the spec of a template. It equals that on the metrics of an inline analysis.
const TEMPLATE_LIMIT: FieldLimit<'static> =
    FieldLimit { field: "spec", size: JsonSize::kibibytes(48, 2048), fix: "move scripts into images" };

/// Analysis templates by name, and strategies by their [`strategy_key`].
pub type AnalysisTemplates = BTreeMap<String, Arc<AnalysisTemplate>>;

/// One version of a `RolloutAnalysisTemplate` or a `RolloutStrategy`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnalysisTemplate {
    /// The template's `metadata.name`, or the strategy's [`strategy_key`].
    pub name: String,
    /// The template's `metadata.generation`.
    pub generation: i64,
    /// The hash of the spec, which identifies the version.
    pub hash: String,
    /// The spec as JSON, or the problem if it is too large to parse.
    pub spec: Result<String, Problem>,
    /// The names of the templates that the stages of a strategy reference.
    pub references: BTreeSet<String>,
}

impl AnalysisTemplate {
    /// Creates a template from the JSON of its spec, without parsing it.
    pub fn new(name: String, generation: i64, json: &str) -> Self {
        let spec = TEMPLATE_LIMIT.check(JsonSize::of(json)).map_or_else(|| Ok(json.to_owned()), Err);
        Self { name, generation, hash: short_sha256(json), spec, references: BTreeSet::new() }
    }

    pub(crate) fn version(&self) -> TemplateVersion {
        TemplateVersion { generation: self.generation, hash: self.hash.clone() }
    }

    /// Returns whether the object is a strategy.
    pub fn is_strategy(&self) -> bool {
        self.name.starts_with(&strategy_key(""))
    }

    /// Creates a strategy from the JSON of its spec. Errors are reported by the rollouts that reference it.
    pub fn of_strategy(name: &str, generation: i64, json: &str) -> Self {
        let object = Self::new(strategy_key(name), generation, json);
        let spec = object.spec.iter().flat_map(|json| serde_json::from_str::<crds::RolloutStrategySpec>(json));
        let analyses = spec.flat_map(|spec| spec.stages).filter_map(|stage| stage.analysis);
        let references = analyses.flat_map(|analysis| analysis.templates).map(|one| one.template_name).collect();
        Self { references, ..object }
    }
}

/// Identifies one version of a template or a strategy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateVersion {
    /// The object's `metadata.generation`.
    pub generation: i64,
    /// The hash of its spec.
    pub hash: String,
}

/// The outcome of resolving the templates of a pipeline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolution {
    /// The version that was used of each referenced template and strategy. A missing one has none.
    pub versions: BTreeMap<String, TemplateVersion>,
    /// Why the templates cannot be resolved. No run starts or advances with such a pipeline.
    pub problem: Option<TemplateProblem>,
    /// Descriptions of arguments and settings that have no effect.
    pub warnings: Vec<String>,
    /// The referenced strategy, or `None` for an inline one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strategy: Option<NamedStrategy>,
}

impl Resolution {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether both resolutions used the same version of a template or strategy.
    pub(crate) fn has_same_version(&self, name: &str, other: &Self) -> bool {
        self.versions.get(name).map(|version| &version.hash) == other.versions.get(name).map(|version| &version.hash)
    }
}

/// Why the templates of a rollout cannot be resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TemplateProblem {
    /// A template does not exist.
    Missing {
        /// The name of the template.
        template: String,
        /// The path of the analysis that references it.
        field: String,
    },
    /// Arguments have neither a value nor a default.
    ArgumentMissing {
        /// The name of the template.
        template: String,
        /// The path of the analysis that references it.
        field: String,
        /// The names of the arguments.
        names: Vec<String>,
        /// The arguments that the rollout sets and the template does not declare, which may be misspelled.
        undeclared: Vec<String>,
    },
    /// A template is invalid, at least with this rollout's arguments, stages or payload.
    Invalid(Problem),
    /// The strategy is missing or invalid.
    Strategy(Problem),
}

/// What is needed of a spec to resolve its templates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TemplateReferences {
    /// The analyses that reference templates, without their metrics. The key is the index of the stage, or `None` for
    /// `spec.analysis`.
    pub(crate) analyses: BTreeMap<Option<usize>, crds::Analysis>,
    /// The arguments in `spec.analysis`, which apply to all stages.
    pub(crate) shared_args: Vec<crds::AnalysisArgument>,
    /// The arguments that nothing has used so far, each with the key of the analysis that sets it.
    pub(crate) unused_args: BTreeSet<(Option<usize>, String)>,
    /// The strategy in `strategyRef`, until it is resolved.
    pub(crate) strategy: Option<StrategyReference>,
    /// The stages whose analysis a referenced strategy defines. The rollout supplies only their required arguments.
    pub(crate) fixed_stages: BTreeSet<usize>,
}

/// What is needed of a spec to resolve its strategy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StrategyReference {
    pub name: String,
    /// The [`strategy_key`] of the name.
    pub key: String,
    /// `spec.analysis` as written.
    pub analysis: Option<crds::Analysis>,
}

impl TemplateReferences {
    /// Returns the keys of the objects that the spec itself references, possibly with duplicates.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        let templates = self.analyses.values().flat_map(|analysis| &analysis.templates);
        templates.map(|reference| &reference.template_name).chain(self.strategy.iter().map(|strategy| &strategy.key))
    }

    /// Returns those of the `templates` that the spec or its strategy references.
    pub fn select(&self, templates: &AnalysisTemplates) -> AnalysisTemplates {
        let indirect = self.names().filter_map(|name| templates.get(name)).flat_map(|object| &object.references);
        self.names().chain(indirect).filter_map(|name| Some((name.clone(), Arc::clone(templates.get(name)?)))).collect()
    }
}
