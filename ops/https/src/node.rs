//! Opens channels to the node, and makes the calls of one client's request on them.

use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd as _;

use bytes::Bytes;
use ops::web::link::{self, Hello, Holder, Purpose, Step, StepReply};
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tonic::Status;

/// The sending half of the control socket.
pub(crate) struct NodeLink(pub(crate) OwnedWriteHalf);

impl NodeLink {
    pub(crate) async fn open(&self, client: IpAddr, purpose: Purpose) -> io::Result<UnixStream> {
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let (own, of_node) =
            rustix::net::socketpair(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        let mut channel = UnixStream::from_std(own.into())?;
        link::send_descriptor(self.0.as_ref(), Some(of_node.as_fd())).await?;
        drop(of_node);
        link::send(&mut channel, &Hello(client, purpose)).await?;
        Ok(channel)
    }

    /// Opens a channel, and returns it with the node's first answer.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        client: IpAddr,
        purpose: Purpose,
    ) -> Result<(T, UnixStream), Status> {
        let asked = async {
            let mut channel = self.open(client, purpose).await?;
            io::Result::Ok((link::receive(&mut channel, usize::MAX).await?, channel))
        };
        asked
            .await
            .map_err(|_| Status::unavailable("the node is busy or stopping: try again"))
    }
}

/// A request whose key or token the node has accepted. Dropping it cancels the call in progress.
pub(crate) struct Exchange {
    pub(crate) holder: Holder,
    pub(crate) channel: UnixStream,
}

impl Exchange {
    pub(crate) async fn step(&mut self, step: Step) -> Result<Bytes, Status> {
        let reply = async {
            link::send(&mut self.channel, &step).await?;
            link::receive::<StepReply>(&mut self.channel, usize::MAX).await
        };
        let reply = reply
            .await
            .map_err(|_| Status::unknown("the node has stopped before its reply"))?;
        reply.map_err(|(code, message)| Status::new(code.into(), message))
    }

    /// Calls the gRPC method `name` with the JSON `fields`, on this node or at `node`.
    pub(crate) async fn call(
        &mut self,
        name: &str,
        node: Option<String>,
        fields: &Map<String, Value>,
    ) -> Result<Value, Status> {
        let message = ops::encode_request(name, fields)?.into();
        ops::decode_reply(
            name,
            self.step(Step::Call {
                name: name.to_owned(),
                node,
                message,
            })
            .await?,
        )
    }

    /// Reports the request's HTTP status for the node's telemetry.
    pub(crate) async fn finish(mut self, status: u16) {
        let _node_has_stopped = link::send(&mut self.channel, &Step::Finish(status)).await;
    }
}
