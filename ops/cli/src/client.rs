//! gRPC client for a node's Unix API socket.

use std::future::Future;
use std::io;
use std::path::Path;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prost::Message as _;
use proto::call::{Call, RawCodec};
use proto::call_metadata::CallMetadata;
use tonic::client::Grpc;
use tonic::codegen::Bytes;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic::{Request, Status};
use types::access::Credentials;

use crate::args::RequestOptions;
use crate::failure::Failure;

/// Timeout for connecting and for the `Operator` service's queries. The server's internal timeouts are shorter.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for API calls other than queries, which may need several rounds of consensus.
const NON_QUERY_CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a reply. Enough for a list of 100,000 sessions, with a margin.
const MAX_REPLY_BYTES: usize = 128 << 20;

/// Credentials set by `set_login_credentials`, for the whole process. They override those in the environment.
static LOGIN_CREDENTIALS: Mutex<Option<Credentials>> = Mutex::new(None);

/// A gRPC channel that adds the credentials and the target node to the metadata of every call.
type Channel = InterceptedService<tonic::transport::Channel, CallMetadata>;

/// Makes all later calls authenticate as `user`.
pub(crate) fn set_login_credentials(user: String, password: String) {
    *LOGIN_CREDENTIALS.lock() = Some(Credentials::Password(user, password));
}

pub(crate) fn current_credentials() -> Credentials {
    let set = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    LOGIN_CREDENTIALS.lock().clone().unwrap_or_else(|| {
        match (set("TANDEM_API_KEY"), set("TANDEM_USER")) {
            (Some(key), _) => Credentials::Key(key),
            (None, Some(user)) => {
                Credentials::Password(user, set("TANDEM_PASSWORD").unwrap_or_default())
            }
            (None, None) => Credentials::None,
        }
    })
}

/// A connection to a node's API socket.
pub(crate) struct Client<'a> {
    socket: &'a Path,
    channel: Channel,
}

impl<'a> Client<'a> {
    /// Connects to the node at `socket`. If `node` names its peer, the calls are relayed to the peer.
    pub(crate) async fn connect(socket: &'a Path, node: Option<&str>) -> Result<Self, Failure> {
        let stream = proto::socket_path::connect(socket);
        let stream = with_timeout(socket, QUERY_TIMEOUT, stream).await?;
        let stream = stream.map_err(|cause| Failure::from_connect_error(socket, cause))?;
        // Connect outside tonic to keep the OS error of a failed connection. The channel uses the stream once and
        // cannot reconnect.
        let mut once = Some(TokioIo::new(stream));
        let connector = tower::service_fn(move |_| {
            let stream = once.take().ok_or(io::ErrorKind::NotConnected);
            async move { stream.map_err(io::Error::from) }
        });
        let endpoint = Endpoint::from_static("http://tandem");
        let channel = endpoint.connect_with_connector(connector);
        let channel = with_timeout(socket, QUERY_TIMEOUT, channel).await?;
        let channel = channel.map_err(|error| Failure::connection_lost(socket, &error))?;
        let metadata = CallMetadata {
            credentials: current_credentials(),
            target_node: node.map(str::to_owned),
        };
        let channel = Channel::new(channel, metadata);
        Ok(Self { socket, channel })
    }

    pub(crate) async fn from_options(options: &'a RequestOptions) -> Result<Self, Failure> {
        Self::connect(&options.socket, options.node.as_deref()).await
    }

    pub(crate) async fn call<C: Call>(&self, request: C) -> Result<C::Reply, Failure> {
        let is_query = C::SPEC.service == "Operator" && !C::SPEC.get.is_empty();
        let timeout = if is_query {
            QUERY_TIMEOUT
        } else {
            NON_QUERY_CALL_TIMEOUT
        };
        let pending = Box::pin(self.send_encoded(C::SPEC.path, request.encode_to_vec()));
        let reply = with_timeout(self.socket, timeout, pending).await?;
        let decode = |it| C::Reply::decode(it).map_err(|error| Status::internal(error.to_string()));
        let reply = reply.and_then(decode);
        reply.map_err(|status| Failure::from_status(self.socket, &status))
    }

    async fn send_encoded(&self, path: &'static str, request: Vec<u8>) -> Result<Bytes, Status> {
        let mut client = Grpc::new(self.channel.clone()).max_decoding_message_size(MAX_REPLY_BYTES);
        let ready = client.ready().await;
        ready.map_err(|error| Status::unknown(format!("the connection is not ready: {error}")))?;
        let request = Request::new(request.into());
        let path = PathAndQuery::from_static(path);
        Ok(client.unary(request, path, RawCodec).await?.into_inner())
    }
}

async fn with_timeout<T>(
    socket: &Path,
    timeout: Duration,
    work: impl Future<Output = T>,
) -> Result<T, Failure> {
    let result = tokio::time::timeout(timeout, work).await;
    result.map_err(|_| Failure::TimedOut {
        path: socket.to_owned(),
        waited: timeout,
    })
}
