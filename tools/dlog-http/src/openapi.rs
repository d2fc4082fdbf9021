//! Generates `/v1/openapi.json`. Paths and methods come from the route table, schemas from the
//! types that the handlers serialize, and summaries and parameters from [`operations`].

pub mod operations;
mod parameters;

use super::problem::ProblemJson;
use super::response::{HttpResponse, HttpResult, JSON, PROBLEM, json_line};
use super::routes::{Call, ROUTES, Route};
use dlog_format::show::to_value;
use serde_json::Value;
use std::sync::LazyLock;
use utoipa::ToSchema;
use utoipa::openapi::path::{OperationBuilder, Parameter};
use utoipa::openapi::request_body::{RequestBody, RequestBodyBuilder};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    Array, Components, Content, HeaderBuilder, InfoBuilder, Object, OpenApiBuilder, Ref, RefOr,
    Required, Response, ResponseBuilder, Schema, Type,
};

/// The names of the security schemes.
const TOKEN: &str = "token";
const BASIC: &str = "basic";

static DOCUMENT: LazyLock<String> = LazyLock::new(|| json_line(&document()));

pub async fn show(call: Call) -> HttpResult {
    call.query.end()?;
    Ok(HttpResponse::new(JSON, DOCUMENT.as_bytes()))
}

/// What the route table doesn't say about a call.
#[derive(Default)]
pub struct Operation {
    summary: &'static str,
    /// Parameters that several calls have. Generated clients take arguments in the document's
    /// order: those of the path, these, `fresh`, `timeout`, and then `own_parameters`.
    common_parameters: Vec<Parameter>,
    own_parameters: Vec<Parameter>,
    body: Option<RequestBody>,
    responses: Vec<(&'static str, Response)>,
    /// The status and the name of each header that is always sent.
    required_headers: Vec<(&'static str, &'static str)>,
    /// The named schemas that the call refers to.
    schemas: Vec<(String, RefOr<Schema>)>,
}

impl Operation {
    fn summary(self, summary: &'static str) -> Self {
        Operation { summary, ..self }
    }

    fn common(self, parameters: impl Into<Vec<Parameter>>) -> Self {
        Operation { common_parameters: parameters.into(), ..self }
    }

    fn parameters(self, parameters: impl Into<Vec<Parameter>>) -> Self {
        Operation { own_parameters: parameters.into(), ..self }
    }

    /// Returns the schema of `T` itself, and adds those that it refers to to the document.
    fn inline<T: ToSchema>(&mut self) -> RefOr<Schema> {
        T::schemas(&mut self.schemas);
        T::schema()
    }

    /// Adds the schema of `T` to the document, and returns a reference to it.
    fn reference<T: ToSchema>(&mut self) -> RefOr<Schema> {
        let schema = self.inline::<T>();
        self.schemas.push((T::name().into(), schema));
        Ref::from_schema_name(T::name()).into()
    }

    fn body(self, description: Option<&str>, schema: impl Into<RefOr<Schema>>) -> Self {
        self.body_of(JSON, description, schema)
    }

    fn body_of(
        self,
        media_type: &str,
        description: Option<&str>,
        schema: impl Into<RefOr<Schema>>,
    ) -> Self {
        let body =
            RequestBodyBuilder::new().description(description).required(Some(Required::True));
        Operation {
            body: Some(body.content(media_type, Content::new(Some(schema))).build()),
            ..self
        }
    }

    fn accepts<T: ToSchema>(mut self) -> Self {
        let schema = self.reference::<T>();
        self.body(None, schema)
    }

    fn response(mut self, status: &'static str, response: ResponseBuilder) -> Self {
        self.responses.push((status, response.build()));
        self
    }

    fn returns<T: ToSchema>(mut self) -> Self {
        let schema = self.reference::<T>();
        self.response("200", success(JSON, schema))
    }

    fn returns_list<T: ToSchema>(mut self) -> Self {
        let item = self.reference::<T>();
        self.response("200", success(JSON, Array::new(item)))
    }

    fn returns_page<T: ToSchema>(self) -> Self {
        self.returns_list::<T>().header(
            "X-Total-Count",
            Required::True,
            "The number of rows in all pages",
        )
    }

    /// Adds a header with an integer value to the last response.
    fn header(mut self, name: &'static str, required: Required, description: &str) -> Self {
        let (status, response) = self.responses.last_mut().expect("a header follows its response");
        let kind = if name == "ETag" { Type::String } else { Type::Integer };
        let schema = Some(Object::with_type(kind));
        let header = HeaderBuilder::new().schema(schema).description(Some(description));
        response.headers.insert(name.to_owned(), header.build().into());
        self.required_headers.extend((required == Required::True).then_some((*status, name)));
        self
    }
}

fn success(media_type: &str, schema: impl Into<RefOr<Schema>>) -> ResponseBuilder {
    ResponseBuilder::new().description("Success").content(media_type, Content::new(Some(schema)))
}

/// Describes one route, and adds what it refers to to `components`.
fn describe(route: &Route, components: &mut Components) -> Value {
    let mut operation = (route.describe)(Operation::default());
    let problem = success(PROBLEM, operation.reference::<ProblemJson>());
    let problem = problem.description("What went wrong, and what to do (RFC 9457)").build();
    components.responses.insert(ProblemJson::name().into(), problem.into());
    components.schemas.extend(operation.schemas);

    let names =
        route.path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
    let parameters = names
        .map(parameters::in_path)
        .chain(operation.common_parameters)
        .chain(route.is_cached().then(parameters::fresh))
        .chain([parameters::timeout()])
        .chain(operation.own_parameters);
    let mut builder = OperationBuilder::new()
        .operation_id(Some(route.operation_id))
        .summary(Some(operation.summary))
        .parameters(Some(parameters))
        .request_body(operation.body)
        .response("default", Ref::from_response_name(ProblemJson::name()));
    for (status, response) in operation.responses {
        builder = builder.response(status, response);
    }
    let mut described = to_value(builder.build());
    // utoipa's headers have no such field.
    for (status, name) in operation.required_headers {
        described["responses"][status]["headers"][name]["required"] = true.into();
    }
    described
}

fn document() -> Value {
    let mut components = Components::new();
    let mut paths = Value::Null;
    for route in ROUTES {
        paths[format!("/v1/{}", route.path)][route.method.to_lowercase()] =
            describe(route, &mut components);
    }
    let token = HttpBuilder::new().scheme(HttpAuthScheme::Bearer);
    let token = token.description(Some("Required if authentication is on; accepted only over TLS"));
    components.add_security_scheme(TOKEN, SecurityScheme::Http(token.build()));
    let basic = HttpBuilder::new().scheme(HttpAuthScheme::Basic);
    let basic =
        basic.description(Some("The same token as the password, with the name of its user"));
    components.add_security_scheme(BASIC, SecurityScheme::Http(basic.build()));
    let [token, basic] = [TOKEN, BASIC].map(|scheme| SecurityRequirement::new(scheme, [""; 0]));
    let description = "The HTTP API of dlog, on the port for clients. docs/http.md is the guide.";
    let document = OpenApiBuilder::new()
        .info(InfoBuilder::new().title("dlog").version("1").description(Some(description)))
        .security(Some([SecurityRequirement::default(), token, basic]))
        .components(Some(components));
    let mut document = to_value(document.build());
    document["paths"] = paths;
    document
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reference_has_a_target_and_every_schema_is_used() {
        let document = document();
        let references =
            DOCUMENT.split("\"$ref\":\"#").skip(1).filter_map(|rest| rest.split('"').next());
        let references = Vec::from_iter(references);
        for reference in &references {
            assert!(document.pointer(reference).is_some(), "{reference}");
        }
        for name in document["components"]["schemas"].as_object().expect("schemas").keys() {
            assert!(references.contains(&format!("/components/schemas/{name}").as_str()), "{name}");
        }
    }

    /// Generated clients name their classes after the schemas.
    #[test]
    fn the_names_of_schemas_are_the_contract() {
        let expected = "Binary Bytes Compaction DeadJobsReport Decoded Entry Group GroupSeek \
                        GroupSummary Header Health Job JobCounts JobList Jobs KeyWritten Keys \
                        ListedJob Moves NewRecord NewSettings NewTopic Node NodeChange \
                        OffsetChange Offsets Outcome Page Partition PartitionCounts Problem Queue \
                        QueueChange QueueSettings Racks Receipts Recent Record Report Result \
                        Series Session Settings Settlements Status Tier Topic TopicChange \
                        TopicSummary UsedSchema User Written";
        let document = document();
        let names =
            Vec::from_iter(document["components"]["schemas"].as_object().expect("schemas").keys());
        assert_eq!(names, Vec::from_iter(expected.split(' ')));
    }

    /// Generated clients take arguments in this order.
    #[test]
    fn new_parameters_of_lists_follow_the_released_ones() {
        let document = document();
        for path in ["/v1/topics", "/v1/groups"] {
            let parameters =
                document["paths"][path]["get"]["parameters"].as_array().expect("a list");
            let names = Vec::from_iter(parameters.iter().take(8).map(|one| &one["name"]));
            assert_eq!(
                names,
                ["prefix", "after", "limit", "recent", "fresh", "timeout", "sort", "contains"]
            );
        }
    }

    #[test]
    fn every_route_has_a_summary_a_response_and_the_parameters_of_its_kind() {
        let document = document();
        for route in ROUTES {
            let operation =
                &document["paths"][format!("/v1/{}", route.path)][route.method.to_lowercase()];
            assert_eq!(operation["operationId"], route.operation_id);
            assert_ne!(operation["summary"], "", "{}", route.operation_id);
            assert!(
                operation["responses"]
                    .as_object()
                    .expect("responses")
                    .keys()
                    .any(|code| code.starts_with('2'))
            );
        }
        let partitions = &document["paths"]["/v1/topics/{topic}/partitions"]["get"];
        let names = Vec::from_iter(
            partitions["parameters"].as_array().expect("a list").iter().map(|one| &one["name"]),
        );
        assert_eq!(names, ["topic", "troubled", "skip", "limit", "fresh", "timeout"]);
        assert_eq!(partitions["responses"]["200"]["headers"]["X-Total-Count"]["required"], true);
    }
}
