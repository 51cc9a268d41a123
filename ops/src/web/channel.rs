//! Serves one channel of the web process: a login, an HTTP request or a WebSocket.

use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::call::CALLS;
use runtime::trace::{EXPORTED_SPAN_TARGET, TraceContext};
use serde::Serialize;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tonic::Status;
use tracing::field::Empty;
use tracing::{Instrument as _, Span};
use types::access::Caller;

use super::API_BASE_PATH;
use super::context::ServerContext;
use super::link::{self, Hello, Holder, Purpose, Step, StepReply, TracedRoute};
use super::port::CompletedRestCall;
use crate::rpc::{MAX_REQUEST_BYTES, error, reflect};

/// The web process accepts 64 KiB of headers.
const MAX_HELLO_BYTES: usize = 80 << 10;
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn serve(context: Arc<ServerContext>, channel: OwnedFd) {
    let served = async {
        let stream = std::os::unix::net::UnixStream::from(channel);
        stream.set_nonblocking(true)?;
        let mut stream = UnixStream::from_std(stream)?;
        let hello = link::receive(&mut stream, MAX_HELLO_BYTES);
        let Hello(client, purpose) = tokio::time::timeout(HELLO_TIMEOUT, hello).await??;
        let node = &context.node_services;
        match purpose {
            Purpose::WebSocket => super::ws::socket::serve(&context, stream, client).await,
            Purpose::Login(request) => answer(&mut stream, node.login(request, client)).await,
            Purpose::StartOpenIdLogin(uri) => {
                answer(&mut stream, node.start_openid_login(uri)).await
            }
            Purpose::Request { bearer, route } => {
                serve_request(&context, stream, (client, &bearer), route).await
            }
        }
    };
    let _client_has_left = served.await;
}

/// Sends the result of `work`, or abandons it if the client leaves first.
async fn answer(
    stream: &mut UnixStream,
    work: impl Future<Output = impl Serialize>,
) -> io::Result<()> {
    // Cancel safe: the channel ends if the first branch completes.
    let reply = tokio::select! {
        _ = stream.read_u8() => return Err(io::ErrorKind::ConnectionAborted.into()),
        reply = work => reply,
    };
    link::send(stream, &reply).await
}

async fn serve_request(
    context: &ServerContext,
    mut stream: UnixStream,
    (client, bearer): (IpAddr, &str),
    route: Option<TracedRoute>,
) -> io::Result<()> {
    let started = context.clock.now();
    let holder = context.node_services.authenticate_bearer(bearer);
    let holder = holder.map(|it| Holder {
        id: it.id,
        name: it.caller.name,
    });
    link::send(&mut stream, &holder).await?;
    // An unauthenticated request gets no span, because a flood of them would reach the collector.
    if holder.is_none() {
        return Ok(());
    }
    let route = route.and_then(|it| Some((path_of(&it)?, it)));
    let _counted = route
        .as_ref()
        .map(|_| context.calls_in_progress.subscribe());
    let span = route
        .as_ref()
        .map_or_else(Span::none, |(path, route)| http_span(path, route));
    let status = loop {
        let step = link::receive(&mut stream, MAX_REQUEST_BYTES + MAX_HELLO_BYTES).await?;
        if let Step::Finish(status) = step {
            break status.clamp(100, 599);
        }
        let reply = async {
            let reply = execute(context, (client, bearer), step).await;
            let reply: StepReply = reply.map_err(|it| (it.code().into(), it.message().to_owned()));
            reply
        };
        answer(&mut stream, reply.instrument(span.clone())).await?;
    };
    span.record("http.response.status_code", i64::from(status));
    if status >= 500 {
        span.record("otel.status_code", "error");
    }
    if let Some((path, route)) = &route {
        context.node_services.record_rest_call(CompletedRestCall {
            method: &route.method,
            route: path,
            status,
            duration: context.clock.now() - started,
        });
    }
    Ok(())
}

async fn execute(
    context: &ServerContext,
    (client, bearer): (IpAddr, &str),
    step: Step,
) -> Result<Bytes, Status> {
    let holder = context.node_services.authenticate_bearer(bearer);
    let holder =
        holder.ok_or_else(|| Status::unauthenticated("the login or key has just ended"))?;
    match step {
        Step::Call {
            name,
            node,
            message,
        } => {
            let caller = Caller {
                name: format!("{} from {client}", holder.caller.name),
                ..holder.caller
            };
            reflect::call_encoded(&context.backend_slot, (caller, node), &name, &message).await
        }
        Step::Logout => {
            let ended = context.node_services.logout(holder, client).await;
            ended
                .map(|()| Bytes::new())
                .map_err(|why| error::to_grpc_status(&why))
        }
        Step::Metrics if context.settings().prometheus_enabled => {
            Ok(context.node_services.prometheus_text().into())
        }
        Step::Metrics => Err(Status::not_found(
            "the Prometheus endpoint is disabled: set 'system api prometheus true'",
        )),
        Step::Finish(_) => Ok(Bytes::new()),
    }
}

/// The path of `route`, if the API has such a route.
fn path_of(route: &TracedRoute) -> Option<String> {
    let call = CALLS.iter().find(|it| it.name == route.call)?;
    let (_, path) = call.routes().find(|it| it.0 == route.method)?;
    Some([API_BASE_PATH, path].concat())
}

fn http_span(path: &str, route: &TracedRoute) -> Span {
    TraceContext::from_header(route.traceparent.as_deref()).create_child_span(|| {
        tracing::info_span!(
            target: EXPORTED_SPAN_TARGET,
            "http",
            otel.name = format!("{} {path}", route.method),
            otel.kind = "server",
            otel.status_code = Empty,
            http.request.method = route.method.as_str(),
            http.route = path,
            http.response.status_code = Empty,
            url.scheme = "https",
        )
    })
}
