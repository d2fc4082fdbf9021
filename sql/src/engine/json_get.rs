//! `json_get(value, '/a/0/b')`: the text at a JSON pointer, or NULL if there is none.

use crate::error::Kind;
use crate::records::json;
use datafusion::arrow::array::{AsArray, StringBuilder};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, plan_err};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use dlog_core::filter::{Pointer, json_text};
use std::sync::Arc;

#[derive(Debug, PartialEq, Eq, Hash)]
struct JsonGet(Signature);

pub fn function() -> ScalarUDF {
    JsonGet(Signature::user_defined(Volatility::Immutable)).into()
}

impl ScalarUDFImpl for JsonGet {
    fn name(&self) -> &str {
        "json_get"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        match types {
            [value, _] if !value.is_primitive() => Ok(vec![DataType::Binary, DataType::Utf8]),
            _ => plan_err!("json_get takes text or bytes, and a JSON pointer such as '/a/0/b'"),
        }
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (values, pointers) = (call.args[0].to_array(call.number_rows)?, call.args[1].to_array(call.number_rows)?);
        let (mut found, mut last) = (StringBuilder::new(), None::<(&str, Pointer)>);
        for (value, text) in values.as_binary::<i32>().iter().zip(pointers.as_string::<i32>()) {
            let (Some(value), Some(text)) = (value.map(json::lossy), text) else {
                found.append_null();
                continue;
            };
            let (_, pointer) = match &mut last {
                Some(parsed) if parsed.0 == text => parsed,
                other => other.insert((text, Pointer::new(text).map_err(|why| Kind::Syntax.error(why))?)),
            };
            found.append_option(
                pointer.find(json_text::of_value(&value)).filter(|json| *json != "null").map(json::text),
            );
        }
        Ok(ColumnarValue::Array(Arc::new(found.finish())))
    }
}
