//! A connection that closes on an external event, such as a link failure or a deadline.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// A connection that closes when a future completes.
///
/// Reads and writes then fail with [`io::ErrorKind::ConnectionAborted`]. Both poll the future,
/// because HTTP/2 does not read while its writes are blocked.
pub(crate) struct Cancellable<S> {
    stream: S,
    cancel: BoxFuture<'static, ()>,
    is_cancelled: bool,
}

impl<S> Cancellable<S> {
    pub(crate) fn new(stream: S, cancel: impl Future<Output = ()> + Send + 'static) -> Self {
        Self {
            stream,
            cancel: cancel.boxed(),
            is_cancelled: false,
        }
    }

    pub(crate) const fn inner(&self) -> &S {
        &self.stream
    }

    fn check_not_cancelled(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.is_cancelled = self.is_cancelled || self.cancel.poll_unpin(context).is_ready();
        if self.is_cancelled {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Cancellable<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_not_cancelled(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Cancellable<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_not_cancelled(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_not_cancelled(context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_not_cancelled(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: Connected> Connected for Cancellable<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> S::ConnectInfo {
        self.stream.connect_info()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn blocked_write_is_aborted_when_the_connection_is_cancelled() {
        let (stream, _never_reads) = tokio::io::duplex(64);
        let hour = Duration::from_hours(1);
        let mut stream = Cancellable::new(stream, tokio::time::sleep(hour));
        let written = tokio::time::timeout(hour * 2, stream.write_all(&[0; 65])).await;
        let end = written.unwrap().unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::ConnectionAborted);
    }
}
