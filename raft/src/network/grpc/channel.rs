//! An HTTP/2 client connection for gRPC, whose pings slow down while both groups are quiet.
//!
//! tonic's own channel is not used, because its ping interval is fixed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::rt::{Executor, Sleep, Timer};
use hyper::{Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;

use super::peer::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use crate::peers::local::LocalState;
use crate::plan::{Member, MemberKind};

/// A connection is closed if an HTTP/2 ping gets no reply for this long, because a link can fail silently.
pub(super) const PING_TIMEOUT: Duration = Duration::from_millis(300);
/// The HTTP/2 ping interval between nodes. If the link fails while a reply is pending, pings are the only traffic that
/// can reveal it.
const PING_INTERVAL: Duration = Duration::from_millis(100);
/// The HTTP/2 ping interval to or from a witness, which forwarding does not depend on. Also the maximum extra delay of
/// all pings while the Raft groups are idle.
const WITNESS_OR_IDLE_PING_INTERVAL: Duration = Duration::from_secs(2);

/// The placeholder URI scheme and authority of every gRPC request between members. The receiver ignores them.
pub(super) fn placeholder_origin_uri() -> Uri {
    Uri::from_static("http://member")
}

/// An HTTP/2 client connection for gRPC requests. Clones share the connection.
#[derive(Clone, Debug)]
pub(crate) struct Channel(SendRequest<Body>);

impl Channel {
    /// Starts HTTP/2 on `stream`, which is connected to `member`.
    pub(super) async fn open(
        local: &Arc<LocalState>,
        member: &Member,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Self, hyper::Error> {
        let interval = if local.is_witness() || member.kind == MemberKind::Witness {
            WITNESS_OR_IDLE_PING_INTERVAL
        } else {
            PING_INTERVAL
        };
        let handshake = Builder::new(TokioExecutor::new())
            .timer(PingTimer(Arc::clone(local)))
            .keep_alive_interval(interval)
            .keep_alive_timeout(PING_TIMEOUT + 2 * local.timing.max_member_rtt)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake(TokioIo::new(stream));
        let (sender, connection) = handshake.await?;
        // The task ends with the connection, or when all clones are dropped. Requests report its error.
        TokioExecutor::new().execute(connection);
        Ok(Self(sender))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

impl tower::Service<Request<Body>> for Channel {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        self.0.send_request(request).boxed()
    }
}

/// The timer for hyper's HTTP/2 pings. While both Raft groups are idle, it fires up to `WITNESS_OR_IDLE_PING_INTERVAL` late.
struct PingTimer(Arc<LocalState>);

impl PingTimer {
    fn prolong_sleep_while_raft_idle(&self, sleep: tokio::time::Sleep) -> Pin<Box<dyn Sleep>> {
        let local = Arc::clone(&self.0);
        let delayed = async move {
            sleep.await;
            local
                .idle_mode
                .wait_while_idle(WITNESS_OR_IDLE_PING_INTERVAL)
                .await;
        };
        Box::pin(PingSleep(Mutex::new(Some(delayed.boxed()))))
    }
}

impl Timer for PingTimer {
    fn now(&self) -> Instant {
        TokioTimer::new().now()
    }

    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.prolong_sleep_while_raft_idle(tokio::time::sleep(duration))
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.prolong_sleep_while_raft_idle(tokio::time::sleep_until(deadline.into()))
    }
}

/// The sleep future of `PingTimer`, which stays ready once it has completed. The mutex is never locked; it only makes
/// the type `Sync`.
struct PingSleep(Mutex<Option<BoxFuture<'static, ()>>>);

impl Sleep for PingSleep {}

impl Future for PingSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let pending = self.0.get_mut();
        if let Some(sleep) = pending {
            ready!(sleep.poll_unpin(context));
            *pending = None;
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;
    use types::NodeId;

    use super::*;
    use crate::group::GroupName;
    use crate::peers::local::tests::pair_with_witness;

    #[tokio::test(start_paused = true)]
    async fn unresponsive_connection_is_closed_once_a_raft_group_leaves_idle_mode() {
        let local = Arc::new(pair_with_witness(NodeId(1)));
        let peer = local.member_list.current().get(NodeId(2)).cloned().unwrap();
        let open = async || {
            let (stream, silent_end) = tokio::io::duplex(1 << 10);
            let channel = Channel::open(&local, &peer, stream).await.unwrap();
            (channel, silent_end)
        };
        let margin = Duration::from_millis(10);
        let (channel, _silent_end) = open().await;
        sleep(PING_INTERVAL + PING_TIMEOUT + margin).await;
        assert!(channel.is_closed());

        local
            .idle_mode
            .enter_or_extend_idle_mode(GroupName::Control);
        local.idle_mode.enter_or_extend_idle_mode(GroupName::State);
        let (channel, _silent_end) = open().await;
        sleep(WITNESS_OR_IDLE_PING_INTERVAL / 2).await;
        assert!(!channel.is_closed());
        local.idle_mode.end_idle_mode(GroupName::State);
        sleep(PING_TIMEOUT + margin).await;
        assert!(channel.is_closed());
    }
}
