//! Maps REST routes to gRPC methods, and calls those with JSON requests and replies.

use std::sync::LazyLock;

use axum::http::{Method, Request};
use http_body_util::Full;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use serde_json::{Map, Value};
use tonic::Status;
use tonic::body::Body;
use types::access::{Caller, Capability};

use super::json;
use crate::auth::authorize::Requirement;
use crate::backend::slot::NodeSlot;
use crate::rpc::relay::{MAX_REPLY_BYTES, collect_body};
use crate::rpc::{dispatch, error};

/// The path prefix of all REST routes.
pub(in crate::web) const BASE: &str = "/api/v1";

/// A REST route and its gRPC method.
#[derive(Debug)]
pub(in crate::web) struct Route {
    pub(in crate::web) method: Method,
    pub(in crate::web) path: &'static str,
    pub(in crate::web) call: &'static str,
    pub(in crate::web) kind: RouteKind,
}

impl Route {
    /// Whether the route honours `Idempotency-Key`. Unprivileged and read-only calls are safe to repeat, and must not
    /// fill the cache.
    pub(in crate::web) fn is_executed_once(&self) -> bool {
        self.method != Method::GET
            && !matches!(
                Requirement::of(self.call),
                Requirement::Nothing | Requirement::One(Capability::ConfigRead)
            )
    }
}

/// The HTTP-specific behaviour of a route.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::web) enum RouteKind {
    Plain,
    /// The named list in the reply is paginated.
    Pages(&'static str),
    /// The named list in the reply is paginated, starting from its end.
    PagesBack(&'static str),
    /// The reply's revision is sent as its `ETag`.
    Tagged,
    /// The request changes the configuration, and must name its base revision in `If-Match` or `base`.
    Conditional,
    /// The request concerns the active role, so it goes to the active node unless it names a node.
    ToActive,
}

const fn route(method: Method, path: &'static str, call: &'static str, kind: RouteKind) -> Route {
    Route {
        method,
        path,
        call,
        kind,
    }
}

const fn get(path: &'static str, call: &'static str) -> Route {
    route(Method::GET, path, call, RouteKind::Plain)
}

const fn post(path: &'static str, call: &'static str) -> Route {
    route(Method::POST, path, call, RouteKind::Plain)
}

#[rustfmt::skip]
pub(in crate::web) static ROUTES: &[Route] = &[
    get("/ha", "ShowHa"),
    get("/ha/drift", "ShowHaDrift"),
    get("/ha/explain", "ShowHaExplain"),
    get("/ha/history", "ShowHaHistory"),
    get("/ha/links", "ShowHaLinks"),
    get("/ha/groups", "ShowRedundancyGroups"),
    get("/ha/vrrp", "ShowVrrp"),
    route(Method::POST, "/ha/drill", "Drill", RouteKind::ToActive),
    post("/ha/maintenance", "Maintain"),
    route(Method::POST, "/ha/switchover", "Switchover", RouteKind::ToActive),
    get("/cluster", "ShowCluster"),
    get("/cluster/members", "ShowMembers"),
    post("/cluster/invite", "Invite"),
    post("/cluster/remove", "Remove"),
    post("/cluster/replace", "Replace"),
    post("/cluster/revoke", "Revoke"),
    post("/cluster/rotate", "Rotate"),
    post("/cluster/survive", "SurviveCluster"),
    post("/cluster/thaw", "ThawCluster"),
    get("/cluster/upgrade", "ShowUpgrade"),
    post("/cluster/upgrade/finalize", "FinalizeUpgrade"),
    route(Method::GET, "/config", "ShowConfigCommitted", RouteKind::Tagged),
    route(Method::PUT, "/config", "CommitConfig", RouteKind::Conditional),
    route(Method::PATCH, "/config", "CommitConfig", RouteKind::Conditional),
    get("/config/compare", "CompareConfig"),
    get("/config/history", "ShowConfigHistory"),
    get("/config/running", "ShowConfig"),
    get("/config/schema", "ShowConfigSchema"),
    post("/config/preview", "PreviewConfig"),
    post("/config/confirm", "ConfirmConfig"),
    post("/config/drop-candidates", "DropCandidates"),
    route(Method::GET, "/sessions", "ShowSessions", RouteKind::Pages("sessions")),
    get("/sessions/records", "ShowSessionRecords"),
    post("/sessions/delete", "DeleteSessions"),
    get("/firewall", "ShowFirewall"),
    get("/services", "ShowServices"),
    get("/tenants", "ShowTenants"),
    post("/trace", "Trace"),
    get("/interfaces", "ShowInterfaces"),
    get("/dhcp", "ShowDhcp"),
    get("/multicast", "ShowMulticast"),
    get("/neighbors", "ShowNeighbors"),
    post("/neighbors/clear", "ClearNeighbors"),
    post("/capture", "StartCapture"),
    post("/capture/read", "ReadCapture"),
    post("/ping", "Ping"),
    post("/service-ping", "ServicePing"),
    post("/traceroute", "Traceroute"),
    get("/peers", "ShowPeers"),
    get("/service-paths", "ShowServicePaths"),
    get("/routing", "ShowRouting"),
    route(Method::GET, "/routing/fib", "ShowFib", RouteKind::Pages("routes")),
    route(Method::GET, "/routing/rib", "ShowRib", RouteKind::Pages("routes")),
    post("/routing/restart", "RestartRouting"),
    post("/routing/bgp/clear", "ClearBgp"),
    get("/alarms", "ShowAlarms"),
    post("/alarms/acknowledge", "AcknowledgeAlarms"),
    route(Method::GET, "/events", "ShowEvents", RouteKind::PagesBack("events")),
    get("/catalog", "ShowCatalog"),
    get("/stats", "ShowStats"),
    get("/stats/query", "QueryStats"),
    get("/stats/retention", "ShowRetention"),
    post("/stats/clear", "ClearStats"),
    get("/system/drops", "ShowDrops"),
    get("/system/drops/recent", "ShowRecentDrops"),
    get("/system/platform", "ShowPlatform"),
    get("/system/processors", "ShowProcessors"),
    post("/system/support-bundle", "CreateSupportBundle"),
    get("/system/version", "ShowVersion"),
];

/// The descriptors of all gRPC methods of the operator API.
static CALLS: LazyLock<Vec<MethodDescriptor>> = LazyLock::new(|| {
    let schema = DescriptorPool::decode(proto::DESCRIPTORS).unwrap_or_default();
    let services = schema
        .services()
        .filter(|service| service.package_name() == "tandem.ops");
    services
        .flat_map(|service| service.methods().collect::<Vec<_>>())
        .collect()
});

/// The descriptor of the gRPC method `name`.
pub(in crate::web) fn method_descriptor(name: &str) -> Result<&'static MethodDescriptor, Status> {
    let found = CALLS.iter().find(|call| call.name() == name);
    found.ok_or_else(|| Status::internal(format!("the schema has no call {name}")))
}

/// Calls the gRPC method `name` with the JSON `fields` as `caller`, locally or at `node`.
pub(in crate::web) async fn call(
    slot: &NodeSlot,
    (caller, node): (Caller, Option<String>),
    name: &str,
    fields: &Map<String, Value>,
) -> Result<Value, Status> {
    /// Length of the gRPC message prefix: a compression flag and the message length.
    const GRPC_PREFIX_BYTES: usize = 5;
    let call = method_descriptor(name)?;
    let message = json::read(call.input(), fields)
        .map_err(|why| error::invalid(&why))?
        .encode_to_vec();
    let length = u32::try_from(message.len()).map_err(|error| error::invalid(&error))?;
    let body = [&[0][..], &length.to_be_bytes(), &message].concat();
    let request = Request::post(format!("/{}/{name}", call.parent_service().full_name()))
        .header("content-type", "application/grpc");
    let request = request
        .body(Body::new(Full::from(body)))
        .map_err(|error| Status::internal(error.to_string()))?;
    let response = dispatch::authorize_and_route(slot, caller, node, request).await?;
    if let Some(status) = Status::from_header_map(response.headers()) {
        return Err(status);
    }
    let reply = collect_body(response.into_body(), MAX_REPLY_BYTES).await?;
    let reply = DynamicMessage::decode(
        call.output(),
        reply.get(GRPC_PREFIX_BYTES..).unwrap_or_default(),
    );
    reply
        .map(|reply| json::write(&reply))
        .map_err(|error| Status::internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost_reflect::Kind;

    use super::*;

    #[test]
    fn every_grpc_method_has_a_rest_route() {
        let routed: BTreeSet<_> = ROUTES.iter().map(|route| route.call).collect();
        assert_eq!(routed, CALLS.iter().map(MethodDescriptor::name).collect());
    }

    #[test]
    fn request_fields_have_supported_types_and_no_reserved_parameter_names() {
        for field in CALLS
            .iter()
            .flat_map(|call| call.input().fields().collect::<Vec<_>>())
        {
            let is_plain =
                [Kind::Bool, Kind::String, Kind::Uint32, Kind::Uint64].contains(&field.kind());
            assert!(
                is_plain && !["node", "offset"].contains(&field.name()),
                "{}",
                field.full_name()
            );
        }
    }

    #[test]
    fn rest_reply_equals_the_cli_json_output() {
        let reply = proto::ops::HaReply {
            reasons: vec!["late".into()],
            peer: Some(proto::ops::HaPeer::default()),
            links: vec![proto::ops::HaLink {
                loss_percent: Some(0.5),
                rtt_us: Some(0),
                ..Default::default()
            }],
            ..Default::default()
        };
        let reflected = DynamicMessage::decode(
            method_descriptor("ShowHa").unwrap().output(),
            &*reply.encode_to_vec(),
        )
        .unwrap();
        assert_eq!(
            json::write(&reflected),
            serde_json::to_value(reply).unwrap()
        );
    }
}
