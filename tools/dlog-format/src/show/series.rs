//! Time series in JSON.

use serde::Serialize;
use serde_json::Number;
use utoipa::ToSchema;

/// Oldest first; null where nothing is known
#[derive(Serialize, ToSchema)]
#[schema(as = Series, value_type = Vec<Option<f64>>)]
pub struct SeriesJson(Vec<Option<Number>>);

impl SeriesJson {
    /// The samples are written without a decimal point.
    pub fn integers(samples: impl IntoIterator<Item = Option<u64>>) -> Self {
        SeriesJson(samples.into_iter().map(|sample| sample.map(Number::from)).collect())
    }

    pub fn floats(samples: impl IntoIterator<Item = Option<f64>>) -> Self {
        SeriesJson(samples.into_iter().map(|sample| sample.and_then(Number::from_f64)).collect())
    }
}
