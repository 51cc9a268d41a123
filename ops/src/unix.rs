//! Serves the gRPC API on the Unix socket.

mod limits;
pub(crate) mod socket;

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::FutureExt as _;
use runtime::{Shutdown, Subsystem};
use tokio::net::UnixListener;

use crate::backend::slot::BackendSlot;
use crate::rpc::dispatch;
use socket::ServeError;

/// Maximum number of concurrent calls per connection. Further calls wait.
const MAX_CALLS_PER_CONNECTION: usize = 8;

/// Time allowed for open connections to finish at shutdown, after which they are closed.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// The pause between attempts to create the socket on an unwritable disk.
const BIND_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Serves the operator API on the Unix socket `path` until `subsystem` stops.
///
/// The socket exists, with its permissions, when this returns. It is removed at shutdown. If its disk is unwritable,
/// the node listens at [`proto::socket_path::fallback_socket_path`], and also at `path` once that is possible.
pub async fn serve(
    path: &Path,
    slot: impl Into<BackendSlot>,
    subsystem: &mut Subsystem,
) -> Result<(), ServeError> {
    let (slot, path, shutdown) = (slot.into(), path.to_owned(), subsystem.shutdown());
    let listener = match socket::bind(&path).await {
        Ok(listener) => Some(listener),
        Err(error) if error.is_disk_fault() => None,
        Err(error) => return Err(error),
    };
    let fallback = match listener {
        Some(_) => None,
        None => bind_fallback_socket(&path).await,
    };
    subsystem.spawn("ops", async move {
        let usual = async {
            if let Some(listener) =
                retry_bind_until_listening(listener, &path, shutdown.clone()).await
            {
                run_grpc_server(listener, &path, slot.clone(), shutdown.clone()).await;
            }
        };
        if let Some((listener, fallback)) = fallback {
            let second = run_grpc_server(listener, &fallback, slot.clone(), shutdown.clone());
            tokio::join!(usual, second);
        } else {
            usual.await;
        }
    });
    Ok(())
}

/// Binds the fallback socket. A failure is only logged, because the node must keep forwarding.
async fn bind_fallback_socket(path: &Path) -> Option<(UnixListener, PathBuf)> {
    let fallback = proto::socket_path::fallback_socket_path(path);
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

/// Returns `listener` if there is one. Otherwise retries binding `path` until it succeeds, or returns `None` at
/// shutdown.
async fn retry_bind_until_listening(
    mut listener: Option<UnixListener>,
    path: &Path,
    mut shutdown: Shutdown,
) -> Option<UnixListener> {
    while listener.is_none()
        && tokio::time::timeout(BIND_RETRY_INTERVAL, shutdown.requested())
            .await
            .is_err()
    {
        listener = socket::bind(path).await.ok();
    }
    listener
}

async fn run_grpc_server(
    listener: UnixListener,
    path: &Path,
    slot: BackendSlot,
    mut shutdown: Shutdown,
) {
    let server = tonic::transport::Server::builder()
        .concurrency_limit_per_connection(MAX_CALLS_PER_CONNECTION);
    let service = tower::service_fn(move |request| {
        dispatch::handle_socket_call(slot.clone(), request).map(Ok::<_, Infallible>)
    });
    let incoming = limits::accept_up_to_connection_limit(listener, limits::MAX_CONNECTIONS);
    let mut late = shutdown.clone();
    let late = async move {
        late.requested().await;
        tokio::time::sleep(SHUTDOWN_GRACE).await;
    };
    let stop = async move { shutdown.requested().await };
    let serving = server.serve_with_incoming_shutdown(service, incoming, stop);
    // Cancel safe: connections still open after the grace period are meant to be dropped.
    tokio::select! {
        end = serving => {
            if let Err(error) = end {
                tracing::error!(%error, "API server failed");
            }
        }
        () = late => {}
    }
    socket::remove_socket(path).await;
}
