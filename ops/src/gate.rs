//! Authenticates, authorizes and routes each call before its body is decoded, and writes the audit record.

use proto::badge::Badge;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::metadata::MetadataMap;
use tonic::transport::server::UdsConnectInfo;
use tonic::{Code, Status};
use tower::ServiceExt as _;
use types::access::{Caller, Capability};

use crate::audit::Trail;
use crate::management::ManagementPort;
use crate::place::Place;
use crate::ports::Unanswered;
use crate::{refusal, relay, server};

/// The capabilities that an authenticated caller needs for a call.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Need {
    Nothing,
    One(Capability),
    Everything,
}

impl Need {
    /// A call that is not named here takes everything. So do those that let a machine in, which learns all secrets.
    pub(crate) fn of(method: &str) -> Self {
        match method {
            _ if method.starts_with("ShowConfig") || method == "CompareConfig" => {
                Self::One(Capability::ConfigRead)
            }
            "CommitConfig" | "ConfirmConfig" => Self::One(Capability::ConfigWrite),
            "Switchover" | "Maintain" | "Drill" | "RestartRouting" | "SurviveCluster"
            | "ThawCluster" | "DropCandidates" | "AcknowledgeAlarms" | "Revoke" | "Remove"
            | "Rotate" | "FinalizeUpgrade" => Self::One(Capability::Provisioning),
            "QueryStats" | "ClearStats" => Self::Nothing,
            _ if method.starts_with("Show") => Self::Nothing,
            _ => Self::Everything,
        }
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Nothing => "no capability",
            Self::One(capability) => capability.as_str(),
            Self::Everything => "all capabilities, without resource restrictions",
        }
    }

    fn check(self, caller: &Caller) -> Result<(), Unanswered> {
        let is_met = match self {
            Self::Nothing => true,
            Self::One(capability) => caller.may(capability),
            Self::Everything => caller.is_administrator(),
        };
        is_met.then_some(()).ok_or_else(|| Unanswered::Denied {
            reason: format!("{caller} is not authorized: this request requires {}", self.as_str()),
        })
    }
}

/// Answers a call that has come by the socket.
pub(crate) async fn pass(place: Place, request: Request<Body>) -> Response<Body> {
    admit(&place, request)
        .await
        .unwrap_or_else(Status::into_http)
}

async fn admit(place: &Place, request: Request<Body>) -> Result<Response<Body>, Status> {
    let connection = request.extensions().get::<UdsConnectInfo>();
    let account = connection.and_then(|connection| connection.peer_cred);
    let uid = account
        .ok_or_else(|| Status::permission_denied("cannot read the peer credentials of the socket"))?
        .uid();
    let node = place.node()?;
    let Some(port) = node.management_port() else {
        return Ok(serve(place, Caller::administrator(format!("uid {uid}")), request).await);
    };
    let badge = Badge::of(&MetadataMap::from_headers(request.headers().clone()));
    let caller = port.admit(uid, badge.credentials).await;
    let caller = caller.map_err(|error| refusal::status(&error))?;
    let (method, stopwatch) = (method(&request), runtime::Clock::start());
    let response = follow(place, caller, badge.node, request)
        .await
        .unwrap_or_else(Status::into_http);
    let outcome = Status::from_header_map(response.headers()).map_or(Code::Ok, |it| it.code());
    // A caller may name anything.
    let method: String = method.chars().take(64).collect();
    port.commanded(
        &method,
        outcome as u8,
        stopwatch.now() - types::Instant::START,
    );
    Ok(response)
}

/// Answers the call of somebody who was let in, if they may make it: here, or at `node`.
pub(crate) async fn follow(
    place: &Place,
    caller: Caller,
    node: Option<String>,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (port, here) = (place.management()?, place.node()?.header().node);
    Need::of(&method(&request))
        .check(&caller)
        .map_err(|error| denied(port, &caller.name, &request, &error))?;
    match node.filter(|node| *node != here) {
        None => Ok(serve(place, caller, request).await),
        Some(other) => {
            relay::pass_on(
                port,
                other,
                Caller {
                    via: Some(here),
                    ..caller
                },
                request,
            )
            .await
        }
    }
}

fn denied(
    port: &dyn ManagementPort,
    by: &str,
    request: &Request<Body>,
    error: &Unanswered,
) -> Status {
    port.audit_stray(by, &method(request), Some(&error.to_string()));
    refusal::status(error)
}

/// Answers a call of somebody who may make it.
pub(crate) async fn serve(
    place: &Place,
    caller: Caller,
    mut request: Request<Body>,
) -> Response<Body> {
    let mut record = Record {
        port: place.node().ok().and_then(|node| node.management_port()),
        by: caller.to_string(),
        method: method(&request),
        trail: Trail::default(),
        is_denied: false,
        failure: Some("the caller disconnected before the request completed".to_owned()),
    };
    request.extensions_mut().insert(caller);
    request.extensions_mut().insert(record.trail.clone());
    let Ok(response) = server::routes(place).oneshot(request).await;
    let status = Status::from_header_map(response.headers());
    if status
        .as_ref()
        .is_some_and(|status| status.code() == Code::PermissionDenied)
    {
        record.trail.tell(record.trail.take().unwrap_or_default());
        record.is_denied = true;
    }
    record.failure = status.map(|status| status.message().to_owned());
    response
}

fn method(request: &Request<Body>) -> String {
    request
        .uri()
        .path()
        .rsplit('/')
        .next()
        .unwrap_or_default()
        .to_owned()
}

/// An audit record, written on drop because a request may take effect after its caller disconnects.
struct Record<'a> {
    port: Option<&'a dyn ManagementPort>,
    by: String,
    method: String,
    trail: Trail,
    is_denied: bool,
    failure: Option<String>,
}

impl Drop for Record<'_> {
    fn drop(&mut self) {
        if let (Some(port), Some(particulars)) = (self.port, self.trail.take()) {
            let what = format!("{} {particulars}", self.method);
            let audit = if self.is_denied {
                ManagementPort::audit_stray
            } else {
                ManagementPort::audit
            };
            audit(port, &self.by, what.trim_end(), self.failure.as_deref());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_no_role_may_look_at_the_state_and_no_more() {
        let schemas = [
            include_str!("../../proto/schema/ops.proto"),
            include_str!("../../proto/schema/members.proto"),
            include_str!("../../proto/schema/management.proto"),
        ];
        let lines = schemas.iter().flat_map(|schema| schema.lines());
        let methods: Vec<_> = lines
            .filter_map(|line| Some(line.strip_prefix("  rpc ")?.split_once('(')?.0))
            .collect();
        let needing = |need| {
            methods
                .iter()
                .copied()
                .filter(move |method| Need::of(method) == need)
        };
        assert_eq!(
            needing(Need::Everything).collect::<Vec<_>>(),
            ["Invite", "Replace"]
        );
        assert!(needing(Need::Nothing).count() > 20);
        for method in needing(Need::Nothing) {
            assert!(
                (method.starts_with("Show") || method.ends_with("Stats"))
                    && !method.contains("Config"),
                "{method}"
            );
        }
    }
}
