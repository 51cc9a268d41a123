//! A connection admitted by a gRPC server.
//!
//! It holds a slot while open and must send its first bytes before a deadline, so that idle connections
//! cannot exhaust file descriptors.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use tonic::transport::server::Connected;

/// The time limit for a new connection's first bytes. Tandem's clients send them immediately.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of bytes that a client must send within the preface timeout: the length of the HTTP/2 preface, and less
/// than any TLS `ClientHello`.
const HTTP2_PREFACE_LEN: usize = 24;

/// An accepted connection `S` that holds its admission permit `P`, and times out unless its first bytes arrive in time.
pub struct AdmittedConnection<S, P> {
    stream: S,
    /// The number of bytes received, counted until it reaches [`HTTP2_PREFACE_LEN`].
    received_bytes: usize,
    /// The deadline for the first bytes; `None` once they have arrived.
    deadline: Option<Pin<Box<Sleep>>>,
    permit: P,
}

impl<S, P> AdmittedConnection<S, P> {
    /// Wraps an admitted `stream`. Unless its first bytes arrive within three seconds, reads fail with
    /// [`io::ErrorKind::TimedOut`].
    pub fn new(stream: S, permit: P) -> Self {
        Self {
            stream,
            received_bytes: 0,
            deadline: Some(Box::pin(tokio::time::sleep(FIRST_BYTES_TIMEOUT))),
            permit,
        }
    }

    /// The admission permit, which is held until the connection is dropped.
    pub const fn permit(&self) -> &P {
        &self.permit
    }
}

impl<S: fmt::Debug, P> fmt::Debug for AdmittedConnection<S, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AdmittedConnection {:?}", self.stream)
    }
}

impl<S: AsyncRead + Unpin, P: Unpin> AsyncRead for AdmittedConnection<S, P> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        let Some(deadline) = &mut self.deadline else {
            return read;
        };
        if read.is_pending() {
            ready!(deadline.as_mut().poll(context));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.received_bytes += buffer.filled().len() - before;
        if self.received_bytes >= HTTP2_PREFACE_LEN {
            self.deadline = None;
        }
        read
    }
}

impl<S: AsyncWrite + Unpin, P: Unpin> AsyncWrite for AdmittedConnection<S, P> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

impl<S: Connected, P> Connected for AdmittedConnection<S, P> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> S::ConnectInfo {
        self.stream.connect_info()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silent_connection_times_out_and_releases_its_permit() {
        let permit = Arc::new(());
        let (_silent, stream) = tokio::io::duplex(64);
        let mut connection = AdmittedConnection::new(stream, Arc::clone(&permit));
        let early = tokio::time::timeout(FIRST_BYTES_TIMEOUT / 2, connection.read_u8()).await;
        assert!(early.is_err(), "the deadline has not passed yet");
        let end = connection.read_u8().await.unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::TimedOut);
        assert_eq!(Arc::strong_count(&permit), 2);
        drop(connection);
        assert_eq!(Arc::strong_count(&permit), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn connection_may_idle_after_sending_its_preface() {
        let (mut speaker, stream) = tokio::io::duplex(64);
        let mut connection = AdmittedConnection::new(stream, ());
        speaker.write_all(&[b'x'; HTTP2_PREFACE_LEN]).await.unwrap();
        connection
            .read_exact(&mut [0; HTTP2_PREFACE_LEN])
            .await
            .unwrap();
        let more = tokio::time::timeout(2 * FIRST_BYTES_TIMEOUT, connection.read_u8()).await;
        assert!(more.is_err());
    }
}
