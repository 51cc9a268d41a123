//! gRPC client for a node's Unix API socket.

use std::future::Future;
use std::io;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use proto::call_metadata::CallMetadata;
use proto::ops::diagnostics_client::DiagnosticsClient;
use proto::ops::flows_client::FlowsClient;
use proto::ops::management_client::ManagementClient;
use proto::ops::operator_client::OperatorClient;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic::{Response, Status};
use types::access::Credentials;

use crate::failure::Failure;

/// Timeout for connecting and for read-only calls. The server's internal timeouts are shorter.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a reply. Enough for a list of 100,000 sessions, with a margin.
const MAX_REPLY_BYTES: usize = 128 << 20;

/// Credentials set by `log_in`, for the whole process. They override those in the environment.
static LOGIN: OnceLock<Credentials> = OnceLock::new();

/// A gRPC channel that adds the credentials and the target node to the metadata of every call.
pub(crate) type Channel = InterceptedService<tonic::transport::Channel, CallMetadata>;

/// Makes all later calls authenticate as `user`.
pub(crate) fn log_in(user: String, password: String) {
    let _first = LOGIN.set(Credentials::Password(user, password));
}

pub(crate) fn credentials() -> Credentials {
    let set = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    LOGIN
        .get()
        .cloned()
        .unwrap_or_else(|| match (set("TANDEM_API_KEY"), set("TANDEM_USER")) {
            (Some(key), _) => Credentials::Key(key),
            (None, Some(user)) => {
                Credentials::Password(user, set("TANDEM_PASSWORD").unwrap_or_default())
            }
            (None, None) => Credentials::None,
        })
}

/// A connection to a node's API socket.
#[derive(Clone)]
pub(crate) struct Client<'a> {
    socket: &'a Path,
    operator: OperatorClient<Channel>,
    channel: Channel,
}

impl<'a> Client<'a> {
    /// Connects to the node at `socket`. If `node` names its peer, the calls are relayed to the peer.
    pub(crate) async fn connect(socket: &'a Path, node: Option<&str>) -> Result<Self, Failure> {
        let connecting = |cause| Failure::from_connect_error(socket, cause);
        let stream = with_timeout(socket, proto::socket_path::connect(socket))
            .await?
            .map_err(connecting)?;
        // Connect outside tonic to keep the OS error of a failed connection. The channel uses the stream once and
        // cannot reconnect.
        let mut once = Some(TokioIo::new(stream));
        let connector = tower::service_fn(move |_| {
            let stream = once.take().ok_or(io::ErrorKind::NotConnected);
            async move { stream.map_err(io::Error::from) }
        });
        let endpoint = Endpoint::from_static("http://tandem");
        let channel = with_timeout(socket, endpoint.connect_with_connector(connector)).await?;
        let channel = channel.map_err(|error| Failure::connection_lost(socket, &error))?;
        let metadata = CallMetadata {
            credentials: credentials(),
            node: node.map(str::to_owned),
        };
        let channel = Channel::new(channel, metadata);
        let operator =
            OperatorClient::new(channel.clone()).max_decoding_message_size(MAX_REPLY_BYTES);
        Ok(Self {
            socket,
            operator,
            channel,
        })
    }

    /// Makes one read-only call of the `Operator` service and waits for its reply.
    pub(crate) async fn query<T, F>(
        self,
        call: impl FnOnce(OperatorClient<Channel>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        await_reply(self.socket, TIMEOUT, call(self.operator)).await
    }

    /// Makes one mutating call of the `Operator` service and waits up to `CONSENSUS_TIMEOUT` for its reply.
    pub(crate) async fn change<T, F>(
        self,
        call: impl FnOnce(OperatorClient<Channel>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let Self {
            socket, operator, ..
        } = self;
        await_reply(socket, CONSENSUS_TIMEOUT, call(operator)).await
    }

    /// Makes one call of the `Flows` service.
    pub(crate) async fn flows<T, F>(
        self,
        call: impl FnOnce(FlowsClient<Channel>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_service(|channel| {
            call(FlowsClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES))
        })
        .await
    }

    /// Makes one call of the `Diagnostics` service.
    pub(crate) async fn diagnose<T, F>(
        &self,
        call: impl FnOnce(DiagnosticsClient<Channel>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let node =
            DiagnosticsClient::new(self.channel.clone()).max_decoding_message_size(MAX_REPLY_BYTES);
        await_reply(self.socket, CONSENSUS_TIMEOUT, call(node)).await
    }

    /// Makes one call of the `Management` service and waits for its reply.
    pub(crate) async fn manage<T, F>(
        self,
        call: impl FnOnce(ManagementClient<Channel>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_service(|channel| {
            call(ManagementClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES))
        })
        .await
    }

    /// Makes one call of any service on the channel and waits up to `CONSENSUS_TIMEOUT` for its reply.
    pub(crate) async fn call_service<T, F>(
        self,
        call: impl FnOnce(Channel) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        await_reply(self.socket, CONSENSUS_TIMEOUT, call(self.channel)).await
    }
}

async fn await_reply<T>(
    socket: &Path,
    time_limit: Duration,
    pending_call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    let answered = tokio::time::timeout(time_limit, pending_call).await;
    let answered = answered.map_err(|_| Failure::TimedOut {
        path: socket.to_owned(),
        waited: time_limit,
    })?;
    answered
        .map(Response::into_inner)
        .map_err(|status| Failure::from_status(socket, &status))
}

/// Timeout for calls that may need several rounds of consensus.
const CONSENSUS_TIMEOUT: Duration = Duration::from_secs(30);

async fn with_timeout<T>(socket: &Path, waiting: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::time::timeout(TIMEOUT, waiting)
        .await
        .map_err(|_| Failure::TimedOut {
            path: socket.to_owned(),
            waited: TIMEOUT,
        })
}
