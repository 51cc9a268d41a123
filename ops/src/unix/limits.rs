//! Limits concurrent connections to the Unix socket.
//!
//! Each connection uses a file descriptor that the data plane or the cluster may need. Excess connections are
//! closed at once, so that the client can report it instead of waiting. Silent connections time out.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of concurrent connections, enough for a site's operators, scripts and monitoring.
pub(crate) const MAX_CONNECTIONS: usize = 256;
/// Delay after a failed `accept`. The process is probably out of file descriptors, so an immediate retry would fail
/// too.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// An endless stream of the connections accepted by `listener`, with at most `slots` open at once.
pub(crate) fn accept_up_to_connection_limit(
    listener: UnixListener,
    slots: usize,
) -> impl Stream<Item = io::Result<AdmittedConnection>> + Send {
    let state = (listener, Arc::new(Semaphore::new(slots)), 0);
    futures::stream::unfold(state, |(listener, slots, mut refused)| async move {
        let connection = accept_next(&listener, &slots, &mut refused).await;
        Some((Ok(connection), (listener, slots, refused)))
    })
}

async fn accept_next(
    listener: &UnixListener,
    slots: &Arc<Semaphore>,
    refused: &mut u64,
) -> AdmittedConnection {
    loop {
        let why = match listener.accept().await {
            Ok((stream, _)) => match Arc::clone(slots).try_acquire_owned() {
                Ok(slot) => return AdmittedConnection::new(stream, slot),
                Err(_) => "connection limit reached".to_owned(),
            },
            Err(error) => {
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                error.to_string()
            }
        };
        *refused += 1;
        // Log at powers of two, so that a connection flood does not flood the log.
        if refused.is_power_of_two() {
            tracing::warn!(refused, why, "refusing connections to the API socket");
        }
    }
}

/// An accepted connection. Dropping it frees its slot.
pub(crate) type AdmittedConnection = proto::AdmittedConnection<UnixStream, OwnedSemaphorePermit>;

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn excess_connection_is_closed_and_a_freed_slot_is_reused() {
        let path = std::env::temp_dir().join(format!("tandem-door-{}", std::process::id()));
        let listener = UnixListener::bind(&path).unwrap();
        let mut incoming = Box::pin(accept_up_to_connection_limit(listener, 2));
        let _first = UnixStream::connect(&path).await.unwrap();
        let _second = UnixStream::connect(&path).await.unwrap();
        let inside = incoming.next().await.unwrap().unwrap();
        let _inside = incoming.next().await.unwrap().unwrap();

        let mut third = UnixStream::connect(&path).await.unwrap();
        let mut byte = [0];
        let next = incoming.next();
        tokio::pin!(next);
        let closed = tokio::select! {
            _ = &mut next => None,
            read = third.read(&mut byte) => read.ok(),
        };
        assert_eq!(closed, Some(0));

        drop(inside);
        let _fourth = UnixStream::connect(&path).await.unwrap();
        assert!(next.await.unwrap().is_ok());
        std::fs::remove_file(&path).unwrap();
    }
}
