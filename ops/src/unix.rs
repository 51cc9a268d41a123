//! Serves the gRPC API on the Unix socket.

mod limits;
pub(crate) mod socket;

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use futures::FutureExt as _;
use runtime::Subsystem;

use crate::backend::slot::NodeSlot;
use crate::rpc::dispatch;
use socket::ServeError;

/// Questions of one connection that are worked on at once; more wait in the connection.
const CALLS_PER_CONNECTION: usize = 8;

/// For open connections to end when the node stops; who says nothing, or asks for longer, is cut off.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// Answers operators at the Unix socket `path` until `subsystem` stops.
///
/// The socket exists, with its permissions, when this returns. It is removed at the end.
pub async fn serve(
    path: &Path,
    place: impl Into<NodeSlot>,
    subsystem: &mut Subsystem,
) -> Result<(), ServeError> {
    let place = place.into();
    let listener = socket::bind(path).await?;
    let path = path.to_owned();
    let mut shutdown = subsystem.shutdown();
    let server =
        tonic::transport::Server::builder().concurrency_limit_per_connection(CALLS_PER_CONNECTION);
    let service = tower::service_fn(move |request| {
        dispatch::pass(place.clone(), request).map(Ok::<_, Infallible>)
    });
    subsystem.spawn("ops", async move {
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
        socket::unlink(&path).await;
    });
    Ok(())
}
