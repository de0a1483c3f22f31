//! Evaluates expressions against one object under a cost limit.

use std::collections::HashMap;
use std::fmt::{self, Write as _};
use std::sync::{Arc, LazyLock};

use cel::common::ast::{Expr, IdedExpr};
use cel::common::types::{CelBool, CelDouble, CelInt, CelList, CelMap, CelNull, CelString, CelUInt};
use cel::common::value::{CowVal, Val};
use cel::{Context, Env, ExecutionError, FunctionContext, extensions};
use serde_json::Value;

use crate::cost::{MAP_COST, Meter, Usage, VALUE_COST};
use crate::error::Error;
use crate::instrument::instrument;
use crate::{pattern, syntax};

/// The cost of parsing and of visiting each node once, per byte of the expression.
const TEXT_COST: usize = 256;
/// The maximum length of an evaluation error in bytes. The library's errors include their operands.
const MAX_MESSAGE_BYTES: usize = 200;
/// The function whose error becomes [`Error::EmptyRange`].
pub(crate) const NONEMPTY_FUNCTION: &str = "@nonempty";

static ENVIRONMENT: LazyLock<Option<Arc<Env>>> = LazyLock::new(|| {
    let mut environment = Env::stdlib();
    environment.add_extension(extensions::strings).ok()?;
    Some(Arc::new(environment))
});

/// A function that receives its arguments without a copy.
pub(crate) type Function =
    Box<dyn for<'c, 'v> Fn(&mut FunctionContext<'c, 'v>) -> Result<CowVal<'c, 'v>, ExecutionError> + Send + Sync>;

/// Evaluates expressions with an object's top-level fields as variables.
pub(crate) struct Evaluator<'a> {
    object: &'a Value,
    context: Context<'a, 'a>,
    meter: Meter,
}

impl<'a> Evaluator<'a> {
    pub(crate) fn new(object: &'a Value, meter: &Meter, mut functions: Vec<(&str, Function)>) -> Result<Self, Error> {
        let mut context = Context::with_env(ENVIRONMENT.clone().ok_or(Error::Internal)?);
        let charges = Usage::FUNCTIONS.map(|(usage, name)| (name, charge_function(usage, meter.clone())));
        functions.push((pattern::FUNCTION, matches_function(meter.clone())));
        for (name, function) in charges.into_iter().chain(functions) {
            context.add_function(name, function).map_err(|_| Error::Internal)?;
        }
        Ok(Self { object, context, meter: meter.clone() })
    }

    /// Parses and evaluates an expression.
    pub(crate) fn is_true(&mut self, text: &str, parse: fn(&str) -> Result<IdedExpr, Error>) -> Result<bool, Error> {
        self.meter.charge(text.len().saturating_mul(TEXT_COST)).map_err(|_| Error::TooCostly)?;
        let mut expression = parse(text)?;
        self.bind_variables(&mut expression).map_err(|_| Error::TooCostly)?;
        instrument(&mut expression);
        match cel::Value::resolve_val(&expression, &self.context) {
            // Check the limit first, because `||`, `&&`, `all` and `exists` can discard an error.
            _ if self.meter.remaining() == 0 => Err(Error::TooCostly),
            Ok(value) => value.downcast_ref::<CelBool>().map(|flag| *flag.inner()).ok_or(Error::NotBoolean),
            Err(ExecutionError::FunctionError { function, .. }) if function == NONEMPTY_FUNCTION => {
                Err(Error::EmptyRange)
            }
            Err(error) => Err(Error::Evaluation(format_error(&error))),
        }
    }

    /// Converts the top-level fields that the expression names, so that the object's other fields cost nothing.
    fn bind_variables(&mut self, node: &mut IdedExpr) -> Result<(), ExecutionError> {
        if let Expr::Ident(name) = &node.expr {
            let name = name.trim_start_matches('.');
            if let Some(field) = self.object.get(name)
                && self.context.get_variable(name).is_none()
            {
                self.context.add_variable_as_val(name, to_cel_value(field, &self.meter)?);
            }
        }
        syntax::children(node).into_iter().try_for_each(|child| self.bind_variables(child))
    }
}

/// Returns the function that charges for its first argument and returns that argument.
fn charge_function(usage: Usage, meter: Meter) -> Function {
    Box::new(move |call| {
        let mut arguments = std::mem::take(&mut call.args).into_iter();
        let operand = arguments.next().ok_or(ExecutionError::MissingArgumentOrTarget)?;
        let body_cost = arguments.next().and_then(|cost| cost.downcast_ref::<CelUInt>().map(|cost| *cost.inner()));
        meter.charge_operand(&operand, usage, usize::try_from(body_cost.unwrap_or(0)).unwrap_or(usize::MAX))?;
        Ok(operand)
    })
}

fn matches_function(meter: Meter) -> Function {
    Box::new(move |call| {
        let strings: Vec<_> = call.args.iter().map(|argument| argument.downcast_ref::<CelString>()).collect();
        let [Some(text), Some(regex)] = strings[..] else {
            return Err(ExecutionError::function_error("matches", "expected a string and a regular expression"));
        };
        Ok(CowVal::owned(CelBool::from(pattern::matches(text, regex, &meter)?)))
    })
}

/// Converts JSON to a CEL value that borrows the strings. Integers are signed, as in Kubernetes.
fn to_cel_value<'a>(json: &'a Value, meter: &Meter) -> Result<Box<dyn Val + 'a>, ExecutionError> {
    meter.charge(VALUE_COST)?;
    Ok(match json {
        Value::Null => Box::new(CelNull),
        Value::Bool(flag) => Box::new(CelBool::from(*flag)),
        Value::Number(number) => match number.as_i64() {
            Some(integer) => Box::new(CelInt::from(integer)),
            None => Box::new(CelDouble::from(number.as_f64().unwrap_or_default())),
        },
        Value::String(text) => Box::new(CelString::from(text.as_str())),
        Value::Array(items) => {
            let items: Result<Vec<_>, _> = items.iter().map(|item| to_cel_value(item, meter)).collect();
            Box::new(CelList::from(items?))
        }
        Value::Object(fields) => {
            meter.charge(MAP_COST + fields.len() * VALUE_COST)?;
            let mut map = HashMap::with_capacity(fields.len());
            for (name, field) in fields {
                map.insert(name.as_str().into(), to_cel_value(field, meter)?);
            }
            Box::new(CelMap::from(map))
        }
    })
}

/// Formats an evaluation error. Formatting stops at [`MAX_MESSAGE_BYTES`], however large the operands are.
fn format_error(error: &ExecutionError) -> String {
    let mut message = BoundedMessage(String::new());
    let written = match error {
        ExecutionError::NoSuchKey(name) | ExecutionError::UndeclaredReference(name) => {
            write!(message, "no such field '{name}'")
        }
        error => write!(message, "{error}"),
    };
    if written.is_ok() { message.0 } else { message.0 + "..." }
}

/// A string that refuses to grow beyond [`MAX_MESSAGE_BYTES`].
struct BoundedMessage(String);

impl fmt::Write for BoundedMessage {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = text.floor_char_boundary(MAX_MESSAGE_BYTES - self.0.len());
        self.0.push_str(&text[..end]);
        if end == text.len() { Ok(()) } else { Err(fmt::Error) }
    }
}
