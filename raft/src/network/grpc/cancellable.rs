//! A connection that ends when something else does: its way, or its other end's time.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// The connection `S`, until a future is ready. From then on nothing can be read from it nor written to it
/// ([`io::ErrorKind::ConnectionAborted`]), which ends whatever runs on it. HTTP/2 does not read while what it has to write finds
/// no room, so the future is looked at in both.
pub(crate) struct Until<S> {
    stream: S,
    ends: BoxFuture<'static, ()>,
    has_ended: bool,
}

impl<S> Until<S> {
    pub(crate) fn new(stream: S, ends: impl Future<Output = ()> + Send + 'static) -> Self {
        Self {
            stream,
            ends: ends.boxed(),
            has_ended: false,
        }
    }

    /// The connection itself.
    pub(crate) const fn inner(&self) -> &S {
        &self.stream
    }
}

impl<S> Until<S> {
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.has_ended = self.has_ended || self.ends.poll_unpin(context).is_ready();
        if self.has_ended {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Until<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Until<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: Connected> Connected for Until<S> {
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
    async fn who_never_reads_is_cut_off_as_well() {
        let (stream, _never_reads) = tokio::io::duplex(64);
        let hour = Duration::from_hours(1);
        let mut stream = Until::new(stream, tokio::time::sleep(hour));
        let written = tokio::time::timeout(hour * 2, stream.write_all(&[0; 65])).await;
        let end = written.unwrap().unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::ConnectionAborted);
    }
}
