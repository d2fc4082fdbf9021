//! Unique ids as JSON.

use serde::{Serialize, Serializer};
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub struct IdsJson {
    /// Positive 64-bit integers in rising order. They are strings, since JavaScript would round
    /// them.
    #[schema(value_type = Vec<String>)]
    #[serde(serialize_with = "as_strings")]
    pub ids: Vec<i64>,
}

fn as_strings<S: Serializer>(ids: &[i64], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(ids.iter().map(i64::to_string))
}
