//! Serves the gRPC API on the Unix socket.

mod limits;
pub(crate) mod socket;

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::FutureExt as _;
use runtime::{Shutdown, Subsystem};
use tokio::net::UnixListener;

use crate::backend::slot::NodeSlot;
use crate::rpc::dispatch;
use socket::ServeError;

/// Questions of one connection that are worked on at once; more wait in the connection.
const CALLS_PER_CONNECTION: usize = 8;

/// For open connections to end when the node stops; who says nothing, or asks for longer, is cut off.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// The pause between attempts to create the socket on an unwritable disk.
const REBIND_INTERVAL: Duration = Duration::from_secs(1);

/// Answers operators at the Unix socket `path` until `subsystem` stops.
///
/// The socket exists, with its permissions, when this returns. It is removed at the end. If its disk is
/// unwritable, the node listens at [`proto::socket_path::fallback`], and also at `path` once that is possible.
pub async fn serve(
    path: &Path,
    place: impl Into<NodeSlot>,
    subsystem: &mut Subsystem,
) -> Result<(), ServeError> {
    let (place, path, shutdown) = (place.into(), path.to_owned(), subsystem.shutdown());
    let listener = match socket::bind(&path).await {
        Ok(listener) => Some(listener),
        Err(error) if error.is_disk_fault() => None,
        Err(error) => return Err(error),
    };
    let fallback = match listener {
        Some(_) => None,
        None => bind_fallback(&path).await,
    };
    subsystem.spawn("ops", async move {
        let usual = async {
            if let Some(listener) = rebind(listener, &path, shutdown.clone()).await {
                run(listener, &path, place.clone(), shutdown.clone()).await;
            }
        };
        if let Some((listener, fallback)) = fallback {
            tokio::join!(
                usual,
                run(listener, &fallback, place.clone(), shutdown.clone())
            );
        } else {
            usual.await;
        }
    });
    Ok(())
}

/// A node that can open neither socket still forwards.
async fn bind_fallback(path: &Path) -> Option<(UnixListener, PathBuf)> {
    let fallback = proto::socket_path::fallback(path);
    match socket::bind(&fallback).await {
        Ok(listener) => {
            tracing::warn!(socket = %fallback.display(), "the API socket's directory is unwritable; using another socket");
            Some((listener, fallback))
        }
        Err(error) => {
            tracing::error!(%error, "this node has no API socket until its directory is writable");
            None
        }
    }
}

/// Returns `listener`, or retries `path` until the shutdown.
async fn rebind(
    mut listener: Option<UnixListener>,
    path: &Path,
    mut shutdown: Shutdown,
) -> Option<UnixListener> {
    while listener.is_none()
        && tokio::time::timeout(REBIND_INTERVAL, shutdown.requested())
            .await
            .is_err()
    {
        listener = socket::bind(path).await.ok();
    }
    listener
}

async fn run(listener: UnixListener, path: &Path, place: NodeSlot, mut shutdown: Shutdown) {
    let server =
        tonic::transport::Server::builder().concurrency_limit_per_connection(CALLS_PER_CONNECTION);
    let service = tower::service_fn(move |request| {
        dispatch::pass(place.clone(), request).map(Ok::<_, Infallible>)
    });
    let incoming = limits::watch(listener, limits::MAX_CONNECTIONS);
    let mut late = shutdown.clone();
    let late = async move {
        late.requested().await;
        tokio::time::sleep(SHUTDOWN_GRACE).await;
    };
    let stop = async move { shutdown.requested().await };
    let serving = server.serve_with_incoming_shutdown(service, incoming, stop);
    // Cancel safe: who has not taken leave by then is cut off.
    tokio::select! {
        end = serving => {
            if let Err(error) = end {
                tracing::error!(%error, "API server failed");
            }
        }
        () = late => {}
    }
    socket::unlink(path).await;
}
