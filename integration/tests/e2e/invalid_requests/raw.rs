//! gRPC calls with arbitrary bytes as messages.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::{Buf as _, BufMut as _, Bytes};
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

/// Time limit for one call, longer than any request may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Opens a gRPC channel to a node's Unix socket.
pub(crate) async fn connect(socket: &Path) -> Result<Channel> {
    let stream = UnixStream::connect(socket).await?;
    // The channel gets only one stream, so a broken connection fails the test instead of reconnecting.
    let mut once = Some(TokioIo::new(stream));
    let connector = tower::service_fn(move |_| {
        let stream = once.take().ok_or(std::io::ErrorKind::NotConnected);
        async move { stream.map_err(std::io::Error::from) }
    });
    let endpoint = Endpoint::from_static("http://tandem");
    Ok(endpoint.connect_with_connector(connector).await?)
}

/// Sends `message` to the method at `path`, and returns the reply's bytes or the error status.
pub(crate) async fn call_with_raw_bytes(
    channel: &Channel,
    path: &str,
    message: Bytes,
) -> Result<Result<Bytes, Status>> {
    let mut client = Grpc::new(channel.clone());
    client.ready().await.context("the connection has ended")?;
    let path = path.parse().context("a path")?;
    let asked = client.unary(Request::new(message), path, RawCodec);
    let answer = tokio::time::timeout(CALL_TIMEOUT, asked).await;
    let answer = answer.context("nobody answers")?;
    Ok(answer.map(tonic::Response::into_inner))
}

#[derive(Clone, Copy, Debug)]
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put(item);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}
