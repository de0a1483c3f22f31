//! Rewrites the syntax tree of a per-member query for several members.
//!
//! A query is only rewritten if each member gets exactly the result of its own query: every selector identifies the member by
//! the same label, and no operation drops that label or treats it specially.

use promql_parser::label::{Labels as Names, MatchOp, Matcher};
use promql_parser::parser::token::{T_EQL_REGEX, T_LOR};
use promql_parser::parser::{
    self, AggregateExpr, BinModifier, BinaryExpr, Call, Expr, LabelModifier, ParenExpr, SubqueryExpr, UnaryExpr,
    VectorMatchCardinality, VectorMatchFillValues, VectorSelector,
};
use rollout_core::MEMBER_MARK;

use crate::literals::MEMBERS;
use crate::syntax;

/// Functions that map each input series to one output series with the same labels, independently of other series.
/// `histogram_quantile` does so per histogram.
const LABEL_PRESERVING_FUNCTIONS: [&str; 38] = [
    "abs",
    "avg_over_time",
    "ceil",
    "changes",
    "clamp",
    "clamp_max",
    "clamp_min",
    "count_over_time",
    "delta",
    "deriv",
    "exp",
    "floor",
    "histogram_avg",
    "histogram_count",
    "histogram_quantile",
    "histogram_sum",
    "idelta",
    "increase",
    "irate",
    "last_over_time",
    "ln",
    "log10",
    "log2",
    "max_over_time",
    "min_over_time",
    "predict_linear",
    "present_over_time",
    "quantile_over_time",
    "rate",
    "resets",
    "round",
    "sgn",
    "sqrt",
    "stddev_over_time",
    "stdvar_over_time",
    "sum_over_time",
    "timestamp",
    "histogram_fraction",
];
/// Aggregations whose result depends only on the values within a group.
const AGGREGATES: [&str; 9] = ["avg", "count", "group", "max", "min", "quantile", "stddev", "stdvar", "sum"];

/// The [form](crate::literals) of a query for several members.
pub(crate) struct Rewritten {
    pub form: String,
    /// The label that identifies the member of a series.
    pub label: String,
    /// The value for a member without series, from `or vector(…)`.
    pub fallback: Option<f64>,
}

/// Rewrites the form of a query. Returns `None` if the query must run once per member.
pub(crate) fn rewrite(form: &str) -> Option<Rewritten> {
    // A source's language can change during a run, so validation may not have bounded this query.
    syntax::check_syntax(form).ok()?;
    let (expression, fallback) = split_fallback(parser::parse(form).ok()?);
    let mut rewriter = Rewriter { member_label: None };
    let (rewritten, shape) = rewriter.rewrite_expression(expression)?;
    let label = rewriter.member_label?;
    // Next to a labeled series, the `or vector(…)` fallback would be an additional series.
    let is_single = matches!(shape, Shape::Series { is_single: true, .. });
    if shape == Shape::Scalar || (fallback.is_some() && !is_single) {
        return None;
    }
    let form = rewritten.to_string();
    // Only use a query that survives a round trip through the parser unchanged.
    let round_trips = !form.contains(MEMBER_MARK) && parser::parse(&form).is_ok_and(|reparsed| reparsed == rewritten);
    round_trips.then_some(Rewritten { form, label, fallback })
}

/// Splits off a top-level `or vector(…)`, returning the remaining expression and the constant.
fn split_fallback(expression: Expr) -> (Expr, Option<f64>) {
    match expression {
        Expr::Paren(paren) => split_fallback(*paren.expr),
        Expr::Binary(BinaryExpr { op, lhs, rhs, modifier })
            if op.id() == T_LOR && has_no_matching(modifier.as_ref()) =>
        {
            match constant_vector(&rhs) {
                Some(number) => (*lhs, Some(number)),
                None => (Expr::Binary(BinaryExpr { op, lhs, rhs, modifier }), None),
            }
        }
        other => (other, None),
    }
}

fn has_no_matching(modifier: Option<&BinModifier>) -> bool {
    modifier.is_none_or(|modifier| modifier.matching.is_none())
}

fn constant_vector(expression: &Expr) -> Option<f64> {
    match expression {
        Expr::Paren(paren) => constant_vector(&paren.expr),
        Expr::Call(call) if call.func.name == "vector" => match call.args.args.as_slice() {
            [argument] => match argument.as_ref() {
                Expr::NumberLiteral(number) => Some(number.val),
                _ => None,
            },
            _ => None,
        },
        _ => None,
    }
}

/// The shape of an expression's result for one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// A scalar that is the same for all members.
    Scalar,
    /// A vector.
    Series {
        /// True if there is at most one series, with no labels other than the member label.
        is_single: bool,
        /// True if the per-member query keeps the member label. The batched query always keeps it, so two operands that
        /// differ in this would only match when batched.
        has_member_label: bool,
    },
}

/// The shape of a selector's result.
const SELECTOR_SHAPE: Shape = Shape::Series { is_single: false, has_member_label: true };

struct Rewriter {
    /// The member label, once a selector has identified it.
    member_label: Option<String>,
}

/// Every method returns `None` if the batched query would not be equivalent to the per-member queries.
impl Rewriter {
    fn rewrite_expression(&mut self, expression: Expr) -> Option<(Expr, Shape)> {
        match expression {
            Expr::NumberLiteral(_) => Some((expression, Shape::Scalar)),
            Expr::VectorSelector(selector) => {
                Some((Expr::VectorSelector(self.rewrite_selector(selector)?), SELECTOR_SHAPE))
            }
            Expr::MatrixSelector(mut matrix) => {
                matrix.vs = self.rewrite_selector(matrix.vs)?;
                Some((Expr::MatrixSelector(matrix), SELECTOR_SHAPE))
            }
            Expr::Paren(ParenExpr { expr }) => {
                let (expr, shape) = self.rewrite_boxed(*expr)?;
                Some((Expr::Paren(ParenExpr { expr }), shape))
            }
            Expr::Unary(UnaryExpr { expr }) => {
                let (expr, shape) = self.rewrite_boxed(*expr)?;
                Some((Expr::Unary(UnaryExpr { expr }), shape))
            }
            Expr::Subquery(SubqueryExpr { expr, offset, at, range, step }) => {
                let (expr, shape) = self.rewrite_boxed(*expr)?;
                Some((Expr::Subquery(SubqueryExpr { expr, offset, at, range, step }), shape))
            }
            Expr::Call(call) => self.rewrite_call(call),
            Expr::Aggregate(aggregate) => self.rewrite_aggregate(aggregate),
            Expr::Binary(binary) => self.rewrite_binary(binary),
            Expr::StringLiteral(_) | Expr::Extension(_) => None,
        }
    }

    fn rewrite_boxed(&mut self, expression: Expr) -> Option<(Box<Expr>, Shape)> {
        self.rewrite_expression(expression).map(|(expression, shape)| (Box::new(expression), shape))
    }

    /// Rewrites a selector. It must identify the member by exactly one label, the same as in all other selectors.
    fn rewrite_selector(&mut self, mut selector: VectorSelector) -> Option<VectorSelector> {
        if !selector.matchers.or_matchers.is_empty() {
            return None;
        }
        let mut member_matchers =
            selector.matchers.matchers.iter_mut().filter(|matcher| matcher.value.contains(MEMBER_MARK));
        let member_matcher = member_matchers.next()?;
        let duplicate = member_matchers.next();
        let is_member_matcher = member_matcher.op == MatchOp::Equal
            && member_matcher.value == MEMBER_MARK
            && !member_matcher.name.starts_with("__");
        if !is_member_matcher
            || duplicate.is_some()
            || self.member_label.as_ref().is_some_and(|label| *label != member_matcher.name)
        {
            return None;
        }
        *member_matcher = Matcher::new_matcher(T_EQL_REGEX, member_matcher.name.clone(), MEMBERS.to_owned()).ok()?;
        self.member_label = Some(member_matcher.name.clone());
        // Sort as the printer does, so that the round-trip comparison succeeds.
        selector.matchers.matchers.sort_by_cached_key(ToString::to_string);
        Some(selector)
    }

    fn rewrite_call(&mut self, mut call: Call) -> Option<(Expr, Shape)> {
        if matches!(call.func.name, "time" | "pi") {
            return Some((Expr::Call(call), Shape::Scalar));
        }
        if call.func.name == "label_replace" {
            return self.rewrite_label_replace(call);
        }
        if !LABEL_PRESERVING_FUNCTIONS.contains(&call.func.name) {
            return None;
        }
        let mut vector_shape = None;
        for argument in &mut call.args.args {
            let (expression, shape) = self.rewrite_boxed((**argument).clone())?;
            if shape != Shape::Scalar && vector_shape.replace(shape).is_some() {
                return None;
            }
            *argument = expression;
        }
        Some((Expr::Call(call), vector_shape?))
    }

    /// Rewrites a `label_replace` that neither writes nor reads the member label.
    fn rewrite_label_replace(&mut self, mut call: Call) -> Option<(Expr, Shape)> {
        let [vector, destination, _, source, _] = call.args.args.as_mut_slice() else { return None };
        let (rewritten, Shape::Series { has_member_label, .. }) = self.rewrite_boxed((**vector).clone())? else {
            return None;
        };
        let label = self.member_label.as_ref()?;
        let is_other_label = |name: &Expr| matches!(name, Expr::StringLiteral(name) if name.val != *label);
        if !is_other_label(destination) || !is_other_label(source) {
            return None;
        }
        *vector = rewritten;
        Some((Expr::Call(call), Shape::Series { is_single: false, has_member_label }))
    }

    fn rewrite_aggregate(&mut self, aggregate: AggregateExpr) -> Option<(Expr, Shape)> {
        let AggregateExpr { op, expr, param, modifier } = aggregate;
        if !AGGREGATES.contains(&op.to_string().as_str()) {
            return None;
        }
        let param = match param {
            Some(param) => match self.rewrite_boxed(*param)? {
                (param, Shape::Scalar) => Some(param),
                _ => return None,
            },
            None => None,
        };
        let (expr, Shape::Series { has_member_label, .. }) = self.rewrite_boxed(*expr)? else { return None };
        let label = self.member_label.clone()?;
        let (modifier, shape) = match modifier {
            None => (
                LabelModifier::Include(Names { labels: vec![label] }),
                Shape::Series { is_single: true, has_member_label: false },
            ),
            Some(LabelModifier::Include(names)) => {
                let has_member_label = has_member_label && names.labels.contains(&label);
                let is_single = names.labels.iter().all(|name| *name == label);
                (LabelModifier::Include(with_label(names, label)), Shape::Series { is_single, has_member_label })
            }
            Some(LabelModifier::Exclude(names)) if !names.labels.contains(&label) => {
                (LabelModifier::Exclude(names), Shape::Series { is_single: false, has_member_label })
            }
            Some(LabelModifier::Exclude(_)) => return None,
        };
        Some((Expr::Aggregate(AggregateExpr { op, expr, param, modifier: Some(modifier) }), shape))
    }

    fn rewrite_binary(&mut self, binary: BinaryExpr) -> Option<(Expr, Shape)> {
        let BinaryExpr { op, lhs, rhs, modifier } = binary;
        let (lhs, left) = self.rewrite_boxed(*lhs)?;
        let (rhs, right) = self.rewrite_boxed(*rhs)?;
        let build_expr = |modifier| Expr::Binary(BinaryExpr { op, lhs, rhs, modifier });
        let (left, right) = match (left, right) {
            (Shape::Scalar, other) | (other, Shape::Scalar) => return Some((build_expr(modifier), other)),
            (
                Shape::Series { is_single: left_is_single, has_member_label },
                Shape::Series { is_single: other, has_member_label: right_has_label },
            ) => ((left_is_single, has_member_label), (other, right_has_label)),
        };
        let is_single = left.0 && right.0;
        let has_member_label = left.1;
        let label = self.member_label.clone()?;
        let matching = modifier.as_ref().and_then(|modifier| modifier.matching.as_ref());
        // Series that are matched only on other labels match with or without the member label.
        let matches_on_member =
            !matches!(matching, Some(LabelModifier::Include(names)) if !names.labels.contains(&label));
        if (matches_on_member || op.is_set_operator()) && left.1 != right.1 {
            return None;
        }
        let Some(mut modifier) = modifier else {
            return Some((build_expr(None), Shape::Series { is_single, has_member_label }));
        };
        let copies_member_label = modifier.card.labels().is_some_and(|names| names.labels.contains(&label));
        if copies_member_label || modifier.fill_values != VectorMatchFillValues::default() {
            return None;
        }
        let one_to_one = modifier.card == VectorMatchCardinality::OneToOne;
        // The "many" side keeps its labels. One-to-one matching keeps only the matched labels.
        let has_member_label = match modifier.card {
            VectorMatchCardinality::OneToMany(_) => right.1,
            VectorMatchCardinality::OneToOne => has_member_label && matches_on_member,
            _ => has_member_label,
        };
        let is_single = match &modifier.matching {
            Some(LabelModifier::Exclude(names)) if names.labels.contains(&label) => return None,
            Some(LabelModifier::Include(names)) if names.is_empty() && one_to_one => true,
            Some(_) => false,
            None => is_single,
        };
        if let Some(LabelModifier::Include(names)) = modifier.matching {
            modifier.matching = Some(LabelModifier::Include(with_label(names, label)));
        }
        Some((build_expr(Some(modifier)), Shape::Series { is_single, has_member_label }))
    }
}

/// Returns the label names with `label` added.
fn with_label(mut names: Names, label: String) -> Names {
    if !names.labels.contains(&label) {
        names.labels.push(label);
    }
    names
}
