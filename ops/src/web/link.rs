//! The protocol between the node and its web process.
//!
//! On the control socket, the node sends [`ProcessSettings`], followed by its listening sockets. The web process sends one
//! end of a new socket pair, called a channel, for each HTTP request or WebSocket. A channel starts with a [`Hello`].
//!
//! The node trusts nothing from the web process, except for the client's address in the audit log and in lockouts.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::IpAddr;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::time::Duration;

use bytes::Bytes;
use ipnet::IpNet;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;

use super::port::LoginRequest;

/// The hidden command that runs the web process, with the control socket as its standard input.
pub const COMMAND: &str = "web-server";
/// How often the web process shows that it runs.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// All that the web process knows of the node.
#[derive(Clone, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct ProcessSettings {
    /// The number of listening sockets that follow.
    pub listener_count: usize,
    /// The TLS key and certificate chain in PEM for each local address. `None` stands for all other addresses.
    pub keys_and_chains: BTreeMap<Option<IpAddr>, String>,
    /// The certificate for the clients that ask for one of these names.
    pub named_certificate: Option<(Vec<String>, super::KeyAndChain)>,
    /// The certificates that clients must trust, in PEM; empty for the operator's certificate.
    pub trust_pem: String,
    /// The origins that may call the API from a browser.
    pub allowed_origins: Vec<String>,
    /// The rate limit on REST calls per client address.
    pub max_requests_per_second: u32,
    /// The most WebSockets that the node accepts.
    pub max_websockets: usize,
    /// The clients to which no per-address limit applies.
    pub trusted_prefixes: Vec<IpNet>,
    /// The WebSocket URLs of both nodes.
    pub websocket_endpoints: Vec<String>,
    /// Whether an OpenID provider is configured.
    pub offers_openid: bool,
}

/// The first message of a channel: the client's address, and what it wants.
#[derive(Deserialize, Serialize)]
pub struct Hello(pub IpAddr, pub Purpose);

/// What a channel is for.
#[derive(Deserialize, Serialize)]
pub enum Purpose {
    /// [`SocketEvent`]s follow, and the node sends [`Frame`]s.
    WebSocket,
    /// The node answers with the result of [`super::WebBackend::login`].
    Login(LoginRequest),
    /// The node answers with the result of [`super::WebBackend::start_openid_login`] for this redirect URI.
    StartOpenIdLogin(String),
    /// The node answers with the [`Holder`] of `bearer`, if there is one. [`Step`]s follow.
    Request {
        /// The client's API key or login token.
        bearer: String,
        /// The route, if the request is a REST call.
        route: Option<TracedRoute>,
    },
}

/// A REST call, for the node's telemetry.
#[derive(Deserialize, Serialize)]
pub struct TracedRoute {
    /// The HTTP method.
    pub method: String,
    /// The name of the gRPC method.
    pub call: String,
    /// The request's `traceparent` header.
    pub traceparent: Option<String>,
}

/// The owner of an API key or login token.
#[derive(Deserialize, Serialize)]
pub struct Holder {
    /// Identifies the key or login without revealing it.
    pub id: String,
    /// The name in the audit log.
    pub name: String,
}

/// One thing that an authenticated request asks of the node. The node checks the bearer again for each.
#[derive(Deserialize, Serialize)]
pub enum Step {
    /// Calls a gRPC method. The reply is its encoded message.
    Call {
        /// The method's name.
        name: String,
        /// The node that answers, if it is not this one.
        node: Option<String>,
        /// The encoded request.
        message: Bytes,
    },
    /// Ends the login. The reply is empty.
    Logout,
    /// The reply is the node's metrics in the Prometheus exposition format.
    Metrics,
    /// Reports the HTTP status, and has no reply.
    Finish(u16),
}

/// The reply to a [`Step`], or a gRPC status code and message.
pub type StepReply = Result<Bytes, (i32, String)>;

/// What has happened on a WebSocket.
#[derive(Deserialize, Serialize)]
pub enum SocketEvent {
    /// A request, as JSON that the web process has written. It is empty if the client's text was not JSON.
    Text(String),
    /// The client has answered the ping with this number.
    Pong(u64),
    /// The messages up to this sequence number are written to the socket.
    Flushed(u64),
    /// The connection has ended, with this close code.
    Closed(Option<u16>),
}

/// What the node sends on a WebSocket.
#[derive(Debug, Deserialize, Serialize)]
pub enum Frame {
    /// A message, with its sequence number if it has one.
    Text(Option<u64>, std::sync::Arc<str>),
    /// A ping with this number.
    Ping(u64),
    /// The close code and reason.
    Close(u16, String),
}

/// Writes `message` after its length.
pub async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> io::Result<()> {
    let body = postcard::to_vec(message).map_err(io::Error::other)?;
    let length = u32::try_from(body.len())
        .map_err(io::Error::other)?
        .to_be_bytes();
    stream
        .write_all_buf(&mut bytes::Buf::chain(length.as_slice(), body.as_slice()))
        .await
}

/// Reads a message of at most `max_bytes`. Not cancel safe.
pub async fn receive<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    max_bytes: usize,
) -> io::Result<T> {
    let length = stream.read_u32().await? as usize;
    if length > max_bytes {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    postcard::from_bytes(&body).map_err(io::Error::other)
}

/// Sends one byte, which carries `descriptor` if there is one. Cancel safe.
pub async fn send_descriptor(
    stream: &UnixStream,
    descriptor: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    let send = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if descriptor.is_some() {
            control.push(SendAncillaryMessage::ScmRights(descriptor.as_slice()));
        }
        rustix::net::sendmsg(
            stream,
            &[IoSlice::new(&[0])],
            &mut control,
            SendFlags::NOSIGNAL,
        )?;
        Ok(())
    };
    stream.async_io(Interest::WRITABLE, send).await
}

/// Receives what [`send_descriptor`] has sent. Cancel safe.
pub async fn receive_descriptor(stream: &UnixStream) -> io::Result<Option<OwnedFd>> {
    let receive = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let (mut control, mut byte) = (RecvAncillaryBuffer::new(&mut space), [0]);
        let received = rustix::net::recvmsg(
            stream,
            &mut [IoSliceMut::new(&mut byte)],
            &mut control,
            RecvFlags::CMSG_CLOEXEC,
        )?;
        if received.bytes == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let Some(RecvAncillaryMessage::ScmRights(mut descriptors)) = control.drain().next() else {
            return Ok(None);
        };
        Ok(descriptors.next())
    };
    stream.async_io(Interest::READABLE, receive).await
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd as _;

    use proptest::prelude::*;

    use super::*;

    #[tokio::test]
    async fn descriptor_follows_a_message_and_stays_usable() {
        let ((mut node, mut web), (mut kept, passed)) =
            (UnixStream::pair().unwrap(), UnixStream::pair().unwrap());
        send(&mut node, &"settings").await.unwrap();
        send_descriptor(&node, Some(passed.as_fd())).await.unwrap();
        send_descriptor(&node, None).await.unwrap();
        drop((node, passed));
        assert_eq!(receive::<String>(&mut web, 9).await.unwrap(), "settings");
        let mut passed =
            UnixStream::from_std(receive_descriptor(&web).await.unwrap().unwrap().into()).unwrap();
        assert!(receive_descriptor(&web).await.unwrap().is_none());
        assert!(receive_descriptor(&web).await.is_err());
        send(&mut passed, &"too long").await.unwrap();
        assert!(receive::<String>(&mut kept, 8).await.is_err());
    }

    proptest! {
        #[test]
        fn hello_is_read_whole_or_refused(bearer: String, cut in 0..64_usize, noise: Vec<u8>) {
            let mut bytes = Vec::new();
            let hello = Hello([192, 0, 2, 1].into(), Purpose::Request { bearer: bearer.clone(), route: None });
            futures::executor::block_on(send(&mut bytes, &hello)).unwrap();
            let read = |mut bytes: &[u8]| futures::executor::block_on(receive::<Hello>(&mut bytes, 1 << 10));
            assert!(matches!(read(&bytes).unwrap().1, Purpose::Request { bearer: it, .. } if it == bearer));
            assert!(read(&bytes[..cut.min(bytes.len() - 1)]).is_err());
            let _any_result = read(&[&u32::try_from(noise.len()).unwrap().to_be_bytes()[..], &noise].concat());
        }
    }
}
