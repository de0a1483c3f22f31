//! Conditions over JSON from any server, such as the `successCondition` of a web check.
//!
//! A condition has the bounds of a health check. It differs from standard CEL where that would give a verdict without
//! evidence (rule 69):
//!
//! - A macro over an empty list or map is an error, so `[].all(…)` is neither true nor false.
//! - JSON has one number type, so arithmetic accepts integers with doubles, and `5 / 100` is 0.05 instead of 0.
//! - Comparing different types is an error, so a `null` status is neither `"ok"` nor different from `"failed"`.

use cel::ExecutionError;
use cel::common::ast::{CallExpr, Expr, IdedExpr, LiteralValue, operators};
use cel::common::types::{CelBool, CelDouble, CelInt, CelList, CelMap, CelUInt};
use cel::common::value::{CowVal, Val};

use crate::error::Error;
use crate::evaluator::{Function, NONEMPTY_FUNCTION};
use crate::syntax::{ACCUMULATOR, children, node_of};

/// The identifiers that name a type or a namespace.
const BUILTIN_NAMES: [&str; 11] =
    ["bool", "bytes", "double", "int", "list", "map", "null_type", "optional", "string", "type", "uint"];
/// Each arithmetic operator, with the function that replaces it.
const ARITHMETIC: [(&str, &str); 4] = [
    (operators::ADD, "@add"),
    (operators::SUBSTRACT, "@subtract"),
    (operators::MULTIPLY, "@multiply"),
    (operators::DIVIDE, "@divide"),
];

/// Each equality operator, with the function that replaces it unless an operand is the literal `null`.
const EQUALITY: [(&str, &str); 2] = [(operators::EQUALS, "@equals"), (operators::NOT_EQUALS, "@not_equals")];

/// A variable, or a constant path into one, that a condition reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The name of the variable, such as `result`.
    pub variable: String,
    /// The path in CEL, such as `result.items[0]`.
    pub text: String,
    /// The path as a JSON pointer, such as `/result/items/0`.
    pub pointer: String,
}

impl Reference {
    fn of(node: &IdedExpr) -> Option<Self> {
        let (operand, text, key) = match &node.expr {
            Expr::Ident(name) => {
                let name = name.trim_start_matches('.');
                return Some(Self { variable: name.to_owned(), text: name.to_owned(), pointer: format!("/{name}") });
            }
            Expr::Select(select) => (&*select.operand, format!(".{}", select.field), select.field.clone()),
            Expr::Call(CallExpr { func_name, args, .. })
                if [operators::INDEX, operators::OPT_INDEX, operators::OPT_SELECT].contains(&func_name.as_str()) =>
            {
                let (text, key) = match &args.get(1)?.expr {
                    Expr::Literal(LiteralValue::Int(index)) => {
                        (format!("[{}]", index.inner()), index.inner().to_string())
                    }
                    Expr::Literal(LiteralValue::String(key)) => {
                        (format!("[{:?}]", key.inner()), key.inner().to_owned())
                    }
                    _ => return None,
                };
                (args.first()?, text, key)
            }
            _ => return None,
        };
        let mut reference = Self::of(operand)?;
        reference.text.push_str(&text);
        reference.pointer.extend(["/", &key.replace('~', "~0").replace('/', "~1")]);
        Some(reference)
    }
}

/// Returns the distinct references to variables that no macro declares, in source order.
pub(crate) fn references(node: &mut IdedExpr) -> Vec<Reference> {
    if let Some(reference) = Reference::of(node) {
        let is_builtin = reference.variable == ACCUMULATOR || BUILTIN_NAMES.contains(&reference.variable.as_str());
        return if is_builtin { Vec::new() } else { vec![reference] };
    }
    let declared =
        if let Expr::Comprehension(macro_call) = &node.expr { Some(macro_call.iter_var.clone()) } else { None };
    let mut found = Vec::new();
    for (position, child) in children(node).into_iter().enumerate() {
        for reference in references(child) {
            // The first child of a macro is its range, which is outside the scope of its variable.
            if (position == 0 || declared.as_ref() != Some(&reference.variable)) && !found.contains(&reference) {
                found.push(reference);
            }
        }
    }
    found
}

/// Parses a condition, and routes its ranges, arithmetic and equality through the [`functions`].
pub(crate) fn parse(text: &str) -> Result<IdedExpr, Error> {
    let mut expression = crate::syntax::parse(text)?;
    rewrite(&mut expression);
    Ok(expression)
}

fn rewrite(node: &mut IdedExpr) {
    children(node).into_iter().for_each(rewrite);
    let is_accumulator = |node: &IdedExpr| matches!(&node.expr, Expr::Ident(name) if name == ACCUMULATOR);
    match &mut node.expr {
        // `optMap` iterates over a list literal, which is empty for an absent value.
        Expr::Comprehension(macro_call) if !matches!(macro_call.iter_range.expr, Expr::List(_)) => {
            let func_name = NONEMPTY_FUNCTION.to_owned();
            let args = vec![std::mem::take(&mut macro_call.iter_range)];
            macro_call.iter_range = node_of(Expr::Call(CallExpr { func_name, target: None, args }));
        }
        Expr::Call(call) if call.args.iter().any(|node| matches!(node.expr, Expr::Literal(LiteralValue::Null))) => {}
        Expr::Call(call) if !call.args.iter().any(is_accumulator) => {
            if let Some(&(_, function)) =
                ARITHMETIC.iter().chain(&EQUALITY).find(|(operator, _)| *operator == call.func_name)
            {
                function.clone_into(&mut call.func_name);
            }
        }
        _ => {}
    }
}

/// Returns the functions that a parsed condition calls, by name.
pub(crate) fn functions() -> Vec<(&'static str, Function)> {
    let nonempty: Function = Box::new(|call| {
        let range = call.args.pop().ok_or(ExecutionError::MissingArgumentOrTarget)?;
        let is_empty = range.downcast_ref::<CelList>().is_some_and(|list| list.is_empty())
            || range.downcast_ref::<CelMap>().is_some_and(|map| map.is_empty());
        if is_empty { Err(ExecutionError::function_error(NONEMPTY_FUNCTION, "empty range")) } else { Ok(range) }
    });
    let arithmetic = ARITHMETIC.map(|(operator, name)| (name, arithmetic_function(operator)));
    let equality = EQUALITY.map(|(operator, name)| (name, equality_function(operator)));
    arithmetic.into_iter().chain(equality).chain([(NONEMPTY_FUNCTION, nonempty)]).collect()
}

fn equality_function(operator: &'static str) -> Function {
    Box::new(move |call| {
        let [left, right] = &call.args[..] else { return Err(ExecutionError::MissingArgumentOrTarget) };
        let left = left.as_ref();
        let right = right.as_ref();
        let [left_type, right_type] = [left, right].map(|value| match to_double(value) {
            Some(number) if number.is_nan() => "NaN",
            None if value.downcast_ref::<CelUInt>().is_none() => value.get_type().name(),
            _ => "number",
        });
        if left_type != right_type || ["NaN", "null_type"].contains(&left_type) {
            let message = format!("cannot compare {left_type} with {right_type}");
            return Err(ExecutionError::function_error(operator.trim_matches('_'), message));
        }
        Ok(CowVal::owned(CelBool::from(left.equals(right) == (operator == operators::EQUALS))))
    })
}

fn arithmetic_function(operator: &'static str) -> Function {
    Box::new(move |call| {
        let error = |message| ExecutionError::function_error(operator.trim_matches('_'), message);
        let [left, right] = &call.args[..] else { return Err(ExecutionError::MissingArgumentOrTarget) };
        let left = left.as_ref();
        let right = right.as_ref();
        let has_double = left.downcast_ref::<CelDouble>().or(right.downcast_ref::<CelDouble>()).is_some();
        if let (Some(left), Some(right)) = (to_double(left), to_double(right))
            && (has_double || operator == operators::DIVIDE)
        {
            return Ok(CowVal::owned(CelDouble::from(match operator {
                operators::ADD => left + right,
                operators::SUBSTRACT => left - right,
                operators::MULTIPLY => left * right,
                _ if right == 0.0 => return Err(error("division by zero")),
                _ => left / right,
            })));
        }
        let result = match operator {
            operators::ADD => left.as_adder().map(|left| left.add(right)),
            operators::SUBSTRACT => left.as_subtractor().map(|left| left.sub(right)),
            operators::MULTIPLY => left.as_multiplier().map(|left| left.mul(right)),
            _ => None,
        };
        Ok(CowVal::Owned(
            result.ok_or_else(|| error("expected numbers; convert a string with double()"))??.into_owned(),
        ))
    })
}

#[expect(clippy::cast_precision_loss, reason = "CEL's double() rounds in the same way")]
fn to_double(value: &dyn Val) -> Option<f64> {
    let double = value.downcast_ref::<CelDouble>().map(|number| *number.inner());
    double.or_else(|| value.downcast_ref::<CelInt>().map(|number| *number.inner() as f64))
}
