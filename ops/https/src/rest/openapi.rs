//! Generates the OpenAPI 3.1 document from the route table and the protobuf schema with its comments.

use std::sync::LazyLock;

use axum::http::Method;
use ops::web::API_BASE_PATH;
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use proto::call::RouteKind;
use serde_json::{Map, Value, json};

use super::handler::{DEFAULT_PAGE_ROWS, MAX_OFFSET, MAX_PAGE_ROWS};
use super::routes::{ROUTES, Route};
use crate::idempotency::MAX_IDEMPOTENCY_KEY_LEN;

/// The OpenAPI document served at `/api/v1/openapi.json`.
pub fn openapi_document() -> &'static Value {
    static DOCUMENT: LazyLock<Value> = LazyLock::new(build_document);
    &DOCUMENT
}

fn build_document() -> Value {
    let mut schemas = Map::new();
    schemas.insert("Problem".to_owned(), problem_schema());
    let mut paths = auth_paths();
    for route in &*ROUTES {
        let path = paths.entry([API_BASE_PATH, route.path].concat());
        let path = path.or_insert_with(|| json!({}));
        if let (Some(path), Some(operation)) =
            (path.as_object_mut(), route_operation(route, &mut schemas))
        {
            path.insert(route.method.as_str().to_lowercase(), operation);
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Tandem", "version": env!("CARGO_PKG_VERSION"),
            "description": "Provides every operation of the CLI. Replies equal the --json output. The WebSocket at /api/v1/ws is described in docs/protocol/websocket.md.",
        },
        "security": [{ "bearer": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": { "bearer": { "type": "http", "scheme": "bearer", "description": "An API key or a login token." } },
        },
    })
}

fn route_operation(route: &Route, schemas: &mut Map<String, Value>) -> Option<Value> {
    let call = ops::method_descriptor(route.call.name).ok()?;
    let node = json!({ "type": "string", "description": "The node that answers. Defaults to this node, or to the active node for a switchover or drill." });
    let mut parameters = vec![parameter_object("node", "query", &node)];
    let suffix = match route.method {
        Method::PATCH => "Edits",
        Method::POST if !route.call.get.is_empty() => "WithBody",
        _ => "",
    };
    let mut operation = json!({
        "operationId": format!("{}{}", route.call.name, suffix),
        "tags": [route.path.split('/').nth(1)],
        "description": format!("{} Requires {}.", proto_comment(&call.parent_file(), call.path()), ops::describe_requirement(route.call.requires)),
    });
    let mut responses = responses_object(&message_schema_ref(&call.output(), schemas));
    match route.call.kind {
        RouteKind::Plain | RouteKind::ToActive => {}
        RouteKind::Pages | RouteKind::PagesBack => {
            let limit = json!({ "type": "integer", "minimum": 1, "maximum": MAX_PAGE_ROWS, "default": DEFAULT_PAGE_ROWS, "description": "Rows per page. The Link header points to the next page." });
            let offset = json!({ "type": "integer", "minimum": 0, "maximum": MAX_OFFSET, "description": "Rows to skip. Events are counted from the newest." });
            parameters.push(parameter_object("limit", "query", &limit));
            parameters.push(parameter_object("offset", "query", &offset));
        }
        RouteKind::Tagged => {
            let tag = json!({ "type": "string", "description": "The ETag of an earlier reply." });
            parameters.push(parameter_object("If-None-Match", "header", &tag));
            let unchanged = json!({ "description": "The revision has not changed." });
            responses.insert("304".to_owned(), unchanged);
        }
        RouteKind::Conditional => {
            let tag = json!({ "type": "string", "pattern": "^\"[0-9]+\"$", "description": "The ETag of the base revision; alternatively send `base`. Returns 412 if it is stale and 428 if both are missing." });
            parameters.push(parameter_object("If-Match", "header", &tag));
        }
    }
    let fields = operation.as_object_mut()?;
    if route.method == Method::GET {
        let input = call.input();
        let in_query = input
            .fields()
            .filter(|it| it.name() != "limit" || route.call.list.is_empty());
        parameters.extend(
            in_query.map(|it| parameter_object(it.name(), "query", &field_schema(&it, schemas))),
        );
    } else {
        parameters.extend(route.takes_idempotency_key().then(idempotency_parameter));
        let schema = message_schema_ref(&call.input(), schemas);
        let body = json!({ "content": { "application/json": { "schema": schema } } });
        fields.insert("requestBody".to_owned(), body);
    }
    fields.insert("parameters".to_owned(), parameters.into());
    fields.insert("responses".to_owned(), responses.into());
    Some(operation)
}

fn idempotency_parameter() -> Value {
    let key = json!({ "type": "string", "minLength": 1, "maxLength": MAX_IDEMPOTENCY_KEY_LEN, "description": "If the request is repeated within ten minutes, this node returns the same reply without executing it again." });
    parameter_object("Idempotency-Key", "header", &key)
}

fn parameter_object(name: &str, location: &str, schema: &Value) -> Value {
    json!({ "name": name, "in": location, "schema": schema })
}

fn responses_object(schema: &Value) -> Map<String, Value> {
    let failed = |why| json!({ "description": why, "content": { "application/problem+json": { "schema": { "$ref": "#/components/schemas/Problem" } } } });
    let success = json!({ "description": "Success.", "content": { "application/json": { "schema": schema } } });
    let unanswered = "The node could not answer. After outcome-unknown, the request may still have taken effect.";
    Map::from_iter([
        ("200".to_owned(), success),
        ("4XX".to_owned(), failed("The request was not executed.")),
        ("5XX".to_owned(), failed(unanswered)),
    ])
}

/// Adds `message` and its nested message types to `schemas`, and returns a `$ref` to it.
fn message_schema_ref(message: &MessageDescriptor, schemas: &mut Map<String, Value>) -> Value {
    let name = message.name();
    if !schemas.contains_key(name) {
        let is_request = name.ends_with("Request");
        let property = |field: FieldDescriptor| {
            let mut schema = field_schema(&field, schemas);
            // NaN and infinity are `null` in JSON.
            if field.supports_presence() || field.kind() == Kind::Double {
                schema = json!({ "anyOf": [schema, { "type": "null" }] });
            }
            (field.name().to_owned(), schema)
        };
        let properties: Map<_, _> = message.fields().map(property).collect();
        let schema = json!({
            "type": "object", "description": proto_comment(&message.parent_file(), message.path()),
            "required": properties.keys().filter(|_| !is_request).collect::<Vec<_>>(),
            "additionalProperties": !is_request, "properties": properties,
        });
        schemas.insert(name.to_owned(), schema);
    }
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

fn field_schema(field: &FieldDescriptor, schemas: &mut Map<String, Value>) -> Value {
    let one = match field.kind() {
        Kind::Message(_)
            if field.is_map() && field.parent_message().name().ends_with("Request") =>
        {
            let scalar = json!({ "type": ["string", "number", "boolean", "null"] });
            json!({ "type": "object", "additionalProperties": { "anyOf": [scalar, { "type": "array", "items": scalar }] } })
        }
        Kind::Message(_) if field.is_map() => {
            json!({ "type": "object", "additionalProperties": { "type": "string" } })
        }
        Kind::Message(message) => message_schema_ref(&message, schemas),
        Kind::Bool => json!({ "type": "boolean" }),
        Kind::String | Kind::Bytes => json!({ "type": "string" }),
        Kind::Double | Kind::Float => json!({ "type": "number" }),
        Kind::Uint32 | Kind::Fixed32 => {
            json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX })
        }
        Kind::Uint64 | Kind::Fixed64 => {
            json!({ "type": "integer", "minimum": 0, "maximum": u64::MAX })
        }
        Kind::Int32
        | Kind::Int64
        | Kind::Sint32
        | Kind::Sint64
        | Kind::Sfixed32
        | Kind::Sfixed64
        | Kind::Enum(_) => json!({ "type": "integer" }),
    };
    let mut schema = if field.is_list() {
        json!({ "type": "array", "items": one })
    } else {
        one
    };
    let comment = proto_comment(&field.parent_file(), field.path());
    if let Some(schema) = schema.as_object_mut().filter(|_| !comment.is_empty()) {
        schema.insert("description".to_owned(), comment.into());
    }
    schema
}

/// The leading comment of the item at `path` in the protobuf source.
fn proto_comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = file.file_descriptor_proto().source_code_info.iter();
    let mut locations = source.flat_map(|source| &source.location);
    let location = locations.find(|location| location.path == path);
    let comment = location.and_then(|location| location.leading_comments.as_deref());
    let words: Vec<_> = comment.unwrap_or_default().split_whitespace().collect();
    words.join(" ")
}

fn problem_schema() -> Value {
    json!({
        "type": "object", "description": "RFC 9457.", "required": ["type", "title", "status", "detail"],
        "properties": {
            "type": { "type": "string", "description": "urn:tandem:problem: followed by a stable error name." },
            "title": { "type": "string" }, "status": { "type": "integer" }, "detail": { "type": "string" },
            "reply": { "type": ["object", "null"], "description": "The CommitConfigReply of a stale commit." },
        },
    })
}

/// The OpenAPI paths for login, logout and WebSocket tickets, which have no gRPC method.
fn auth_paths() -> Map<String, Value> {
    let object = |properties: Value| {
        let names = properties.as_object().into_iter().flat_map(Map::keys);
        let required: Vec<_> = names.cloned().collect();
        json!({ "type": "object", "required": required, "properties": properties })
    };
    let (text, number) = (json!({ "type": "string" }), json!({ "type": "integer" }));
    let token = object(json!({ "token": text, "expires_unix_ms": number }));
    let public = |name: &str, description: &str, request: Value, reply: &Value| {
        json!({
            "operationId": name, "tags": ["access"], "security": [], "description": description,
            "requestBody": { "required": true, "content": { "application/json": { "schema": request } } },
            "responses": responses_object(reply),
        })
    };
    let login = public(
        "Login",
        "Exchanges a user's password for a token that is valid on both nodes for eight hours. A user with an authenticator app sends its code too.",
        json!({ "type": "object", "required": ["user", "password"], "properties": { "user": text, "password": text, "code": text } }),
        &token,
    );
    let start_openid = public(
        "StartOpenIdLogin",
        "Returns the URL of the OpenID provider's login page. The provider sends the browser to redirect_uri, with a code and this state.",
        object(json!({ "redirect_uri": text })),
        &object(json!({ "url": text, "state": text, "verifier": text })),
    );
    let finish_openid = public(
        "FinishOpenIdLogin",
        "Exchanges the OpenID provider's code for a token.",
        object(json!({ "code": text, "verifier": text, "redirect_uri": text })),
        &token,
    );
    let methods = json!({
        "operationId": "ShowLoginMethods", "tags": ["access"], "security": [],
        "description": "Tells whether an OpenID provider is configured.",
        "responses": responses_object(&object(json!({ "openid": { "type": "boolean" } }))),
    });
    let logout = json!({
        "operationId": "Logout", "tags": ["access"],
        "description": "Ends the login whose token authenticates this call, and its WebSocket sessions, on both nodes. An API key is refused. Requires no capability.",
        "responses": responses_object(&object(json!({}))),
    });
    let ticket = json!({
        "operationId": "Ticket", "tags": ["access"],
        "description": "Issues a single-use ticket that replaces the key on a WebSocket to this node. Requires no capability.",
        "responses": responses_object(&object(json!({ "ticket": text, "ttl_seconds": number }))),
    });
    let post = |path: &str, it: Value| (format!("{API_BASE_PATH}/{path}"), json!({ "post": it }));
    Map::from_iter([
        post("login", login),
        post("login/openid/start", start_openid),
        post("login/openid", finish_openid),
        (
            format!("{API_BASE_PATH}/login/methods"),
            json!({ "get": methods }),
        ),
        post("logout", logout),
        post("ws/ticket", ticket),
    ])
}
