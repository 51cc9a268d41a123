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
use crate::rpc::relay::{LARGEST_REPLY, whole};
use crate::rpc::{dispatch, error};

/// What all routes begin with.
pub(in crate::web) const BASE: &str = "/api/v1";

/// A REST route and its gRPC method.
#[derive(Debug)]
pub(in crate::web) struct Route {
    pub(in crate::web) method: Method,
    pub(in crate::web) path: &'static str,
    pub(in crate::web) call: &'static str,
    pub(in crate::web) manner: RouteKind,
}

impl Route {
    /// Whether an `Idempotency-Key` counts. What anybody may do is harmless twice, and is not to take the room of orders.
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
    /// This list of the reply comes in pages.
    Pages(&'static str),
    /// The same, from its end.
    PagesBack(&'static str),
    /// The reply's revision is its entity tag.
    Tagged,
    /// It changes what has such a tag, and has to name it.
    Conditional,
    /// It is about the role: unless a node is named, it goes to the one that has it.
    ToActive,
}

const fn route(method: Method, path: &'static str, call: &'static str, manner: RouteKind) -> Route {
    Route {
        method,
        path,
        call,
        manner,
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

/// The calls of the operators' socket.
static CALLS: LazyLock<Vec<MethodDescriptor>> = LazyLock::new(|| {
    let schema = DescriptorPool::decode(proto::DESCRIPTORS).unwrap_or_default();
    let services = schema
        .services()
        .filter(|service| service.package_name() == "tandem.ops");
    services
        .flat_map(|service| service.methods().collect::<Vec<_>>())
        .collect()
});

/// What the schema says of the call `name`.
pub(in crate::web) fn described(name: &str) -> Result<&'static MethodDescriptor, Status> {
    let found = CALLS.iter().find(|call| call.name() == name);
    found.ok_or_else(|| Status::internal(format!("the schema has no call {name}")))
}

/// Makes the call `name` with these `fields` for `caller`, here or at `node`.
pub(in crate::web) async fn call(
    place: &NodeSlot,
    (caller, node): (Caller, Option<String>),
    name: &str,
    fields: &Map<String, Value>,
) -> Result<Value, Status> {
    /// Before each message of gRPC: whether it is compressed, and its length.
    const PREFIX: usize = 5;
    let call = described(name)?;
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
    let response = dispatch::follow(place, caller, node, request).await?;
    if let Some(status) = Status::from_header_map(response.headers()) {
        return Err(status);
    }
    let reply = whole(response.into_body(), LARGEST_REPLY).await?;
    let reply = DynamicMessage::decode(call.output(), reply.get(PREFIX..).unwrap_or_default());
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
    fn rest_can_do_all_that_the_shell_can() {
        let routed: BTreeSet<_> = ROUTES.iter().map(|route| route.call).collect();
        assert_eq!(routed, CALLS.iter().map(MethodDescriptor::name).collect());
    }

    #[test]
    fn every_field_of_a_request_can_be_said_and_none_is_taken_by_a_parameter_of_ours() {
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
    fn a_reply_is_the_json_that_the_shell_prints() {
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
            described("ShowHa").unwrap().output(),
            &*reply.encode_to_vec(),
        )
        .unwrap();
        assert_eq!(
            json::write(&reflected),
            serde_json::to_value(reply).unwrap()
        );
    }
}
