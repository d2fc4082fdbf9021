//! Makes functions from closures. Each is made for arguments of known types, so none is coerced.

use crate::error::{Kind, Result};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array, new_empty_array};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

type Run = dyn Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync;

/// Within a statement, the name says all that the closure depends on.
struct Closure {
    name: String,
    returns: DataType,
    signature: Signature,
    run: Box<Run>,
}

impl fmt::Debug for Closure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for Closure {
    fn eq(&self, other: &Closure) -> bool {
        (&self.name, &self.returns) == (&other.name, &other.returns)
    }
}

impl Eq for Closure {}

impl Hash for Closure {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Closure {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> datafusion::common::Result<DataType> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(
        &self,
        call: ScalarFunctionArgs,
    ) -> datafusion::common::Result<ColumnarValue> {
        let args = call.args.iter().map(|arg| arg.to_array(call.number_rows));
        let result = (self.run)(&args.collect::<Result<Vec<_>, _>>()?)?;
        Ok(ColumnarValue::Array(cast(&result, &self.returns)?))
    }
}

fn function(name: &str, returns: &DataType, run: Box<Run>) -> ScalarUDF {
    let signature = Signature::variadic_any(Volatility::Immutable);
    Closure { name: name.to_owned(), returns: returns.clone(), signature, run }.into()
}

/// Whether this is a call of a function that was made here.
pub fn is_own(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if (call.func.inner().as_ref() as &dyn std::any::Any).is::<Closure>())
}

/// A name for DataFusion to find, whose calls a planner replaces. Those that it leaves have wrong
/// arguments.
pub fn stub(name: &'static str) -> ScalarUDF {
    function(name, &DataType::Utf8, Box::new(move |_| Err(wrong_arguments(name))))
}

pub fn wrong_arguments(name: &str) -> crate::error::Error {
    Kind::Syntax.error(format!("the function {name} doesn't take these arguments"))
}

/// A value that doesn't fit is an error.
pub fn cast(array: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

/// A call of a function of whole arrays. Its result is cast to `returns`.
pub fn arrays(
    name: &str,
    args: Vec<Expr>,
    returns: &DataType,
    run: impl Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync + 'static,
) -> Expr {
    function(name, returns, Box::new(run)).call(args)
}

/// A call of a function on the numbers behind dates, times or durations. NULL gives NULL.
pub fn ints(
    name: &str,
    arg: Expr,
    returns: &DataType,
    run: impl Fn(i64) -> Result<i64> + Send + Sync + 'static,
) -> Expr {
    arrays(name, vec![arg], returns, move |args| {
        let results: Int64Array =
            cast(&args[0], &DataType::Int64)?.as_primitive::<Int64Type>().try_unary(&run)?;
        Ok(Arc::new(results))
    })
}

/// A call of a function of one row's values, which is slower. Any NULL gives NULL.
pub fn rows<T: Into<ScalarValue>>(
    name: &str,
    args: Vec<Expr>,
    returns: &DataType,
    run: impl Fn(&[ScalarValue]) -> Result<Option<T>> + Send + Sync + 'static,
) -> Expr {
    let data_type = returns.clone();
    arrays(name, args, returns, move |args| {
        let row = |row| -> Result<ScalarValue> {
            let values = args
                .iter()
                .map(|arg| ScalarValue::try_from_array(arg, row))
                .collect::<Result<Vec<_>, _>>()?;
            let result = if values.iter().any(ScalarValue::is_null) { None } else { run(&values)? };
            Ok(match result.map(Into::into) {
                Some(value) if value.data_type() == data_type => value,
                Some(value) => value.cast_to(&data_type)?,
                None => ScalarValue::try_new_null(&data_type)?,
            })
        };
        let values = (0..args[0].len()).map(row).collect::<Result<Vec<_>>>()?;
        Ok(if values.is_empty() {
            new_empty_array(&data_type)
        } else {
            ScalarValue::iter_to_array(values)?
        })
    })
}

/// The content of a text, or nothing for other values.
pub fn text(value: &ScalarValue) -> &str {
    value.try_as_str().flatten().unwrap_or_default()
}

pub fn int(value: &ScalarValue) -> Result<i64> {
    Ok(value.cast_to(&DataType::Int64)?.try_into()?)
}

pub fn float(value: &ScalarValue) -> Result<f64> {
    Ok(value.cast_to(&DataType::Float64)?.try_into()?)
}

/// The content of a literal text.
pub fn literal(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}

/// An argument that must be a literal text. A parameter whose value is still missing counts as
/// `default`.
pub fn constant<'a>(function: &str, expr: &'a Expr, default: &'a str) -> Result<&'a str> {
    match expr {
        Expr::Placeholder(_) => Ok(default),
        Expr::Literal(value, _) if value.is_null() => Ok(default),
        _ => literal(expr).ok_or_else(|| {
            Kind::Unsupported.error(format!("{function} needs a constant like '{default}'"))
        }),
    }
}
