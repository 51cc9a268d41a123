//! gRPC client for a node's Unix API socket.

use std::future::Future;
use std::io;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use proto::badge::CallMetadata;
use proto::ops::diagnostics_client::DiagnosticsClient;
use proto::ops::flows_client::FlowsClient;
use proto::ops::management_client::ManagementClient;
use proto::ops::operator_client::OperatorClient;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic::{Response, Status};
use types::access::Credentials;

use crate::failure::Failure;

/// Longest wait for an answer; the server gives up on its own parts before that.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Largest reply: a hundred thousand sessions, and room to spare.
const LARGEST_REPLY: usize = 128 << 20;

/// What this process shows, if not what its environment says: one process is one operator.
static LOGIN: OnceLock<Credentials> = OnceLock::new();

/// A connection whose calls say who makes them, and for which node.
pub(crate) type Channel = InterceptedService<tonic::transport::Channel, CallMetadata>;

/// From now on every call is made as `user`.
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

/// A node that listens.
#[derive(Clone)]
pub(crate) struct Client<'a> {
    socket: &'a Path,
    operator: OperatorClient<Channel>,
    channel: Channel,
}

impl<'a> Client<'a> {
    /// Connects to the node at `socket`, which has `node` answer if that is the other one.
    pub(crate) async fn connect(socket: &'a Path, node: Option<&str>) -> Result<Self, Failure> {
        let connecting = |cause| Failure::connecting(socket, cause);
        let stream = within(socket, proto::socket_path::connect(socket))
            .await?
            .map_err(connecting)?;
        // The stream is made out here, where the kernel's reason for refusing is still to be seen;
        // the channel may use it once and has no second.
        let mut once = Some(TokioIo::new(stream));
        let connector = tower::service_fn(move |_| {
            let stream = once.take().ok_or(io::ErrorKind::NotConnected);
            async move { stream.map_err(io::Error::from) }
        });
        let endpoint = Endpoint::from_static("http://tandem");
        let channel = within(socket, endpoint.connect_with_connector(connector)).await?;
        let channel = channel.map_err(|error| Failure::lost(socket, &error))?;
        let badge = CallMetadata {
            credentials: credentials(),
            node: node.map(str::to_owned),
        };
        let channel = Channel::new(channel, badge);
        let operator =
            OperatorClient::new(channel.clone()).max_decoding_message_size(LARGEST_REPLY);
        Ok(Self {
            socket,
            operator,
            channel,
        })
    }

    /// Makes one call and waits for its reply.
    pub(crate) async fn ask<T, F>(
        self,
        call: impl FnOnce(OperatorClient<Channel>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        answer(self.socket, TIMEOUT, call(self.operator)).await
    }

    /// Makes one call that changes something and waits for its reply, longer than for a view.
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
        answer(socket, AGREEMENT, call(operator)).await
    }

    /// Makes one call of the `Flows` service.
    pub(crate) async fn flows<T, F>(
        self,
        call: impl FnOnce(FlowsClient<Channel>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.ask_on(|channel| {
            call(FlowsClient::new(channel).max_decoding_message_size(LARGEST_REPLY))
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
            DiagnosticsClient::new(self.channel.clone()).max_decoding_message_size(LARGEST_REPLY);
        answer(self.socket, AGREEMENT, call(node)).await
    }

    /// Makes one call about the past or the alarms, and waits for its reply.
    pub(crate) async fn manage<T, F>(
        self,
        call: impl FnOnce(ManagementClient<Channel>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.ask_on(|channel| {
            call(ManagementClient::new(channel).max_decoding_message_size(LARGEST_REPLY))
        })
        .await
    }

    /// Makes one call of another service and waits for its reply, longer than for a view.
    pub(crate) async fn ask_on<T, F>(self, call: impl FnOnce(Channel) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        answer(self.socket, AGREEMENT, call(self.channel)).await
    }
}

async fn answer<T>(
    socket: &Path,
    time_limit: Duration,
    asked: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    let answered = tokio::time::timeout(time_limit, asked).await;
    let answered = answered.map_err(|_| Failure::Silent {
        path: socket.to_owned(),
        waited: time_limit,
    })?;
    answered
        .map(Response::into_inner)
        .map_err(|status| Failure::calling(socket, &status))
}

/// Longest wait for a change that members have to agree on several times.
const AGREEMENT: Duration = Duration::from_secs(30);

async fn within<T>(socket: &Path, waiting: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::time::timeout(TIMEOUT, waiting)
        .await
        .map_err(|_| Failure::Silent {
            path: socket.to_owned(),
            waited: TIMEOUT,
        })
}
