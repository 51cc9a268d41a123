//! Binds or adopts the listening sockets.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

use crate::error::StartError;
use crate::plan::ListenSockets;

const BIND_RETRY_INTERVAL: Duration = Duration::from_millis(50);
const MAX_BIND_RETRIES: u32 = 100;
const LISTEN_BACKLOG: i32 = 128;

pub(crate) async fn bind_listeners(
    listen: ListenSockets,
) -> Result<Vec<std::net::TcpListener>, StartError> {
    let addresses = match listen {
        ListenSockets::Bound(listeners) => return Ok(listeners),
        ListenSockets::Addresses(addresses) => addresses,
    };
    let mut listeners = Vec::new();
    for address in addresses {
        let listener = bind_with_retry(address).await;
        listeners.push(listener.map_err(|source| StartError::Listen { address, source })?);
    }
    Ok(listeners)
}

/// Listens on `address` without waiting for it to become free.
pub(super) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = bind(address)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

fn bind(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    std::net::TcpListener::bind(address).or_else(|error| fall_back_to_freebind(address, error))
}

/// Binds `address`, and retries while it is in use. A previous process that was killed releases its lock on the data
/// directory a moment before its sockets.
async fn bind_with_retry(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let mut retries = 0..MAX_BIND_RETRIES;
    loop {
        match bind(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && retries.next().is_some() => {
                tokio::time::sleep(BIND_RETRY_INTERVAL).await;
            }
            bound => return bound,
        }
    }
}

/// Listens on `address` with `IP_FREEBIND` if the bind `error` says that no device has it; otherwise returns the error.
///
/// A direct cable to a dead peer has no carrier, and network managers then assign no address. Connections arrive once
/// it is assigned.
fn fall_back_to_freebind(
    address: SocketAddr,
    error: io::Error,
) -> io::Result<std::net::TcpListener> {
    if error.kind() != io::ErrorKind::AddrNotAvailable {
        return Err(error);
    }
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    match address {
        SocketAddr::V4(_) => socket.set_freebind_v4(true)?,
        SocketAddr::V6(_) => socket.set_freebind_v6(true)?,
    }
    socket.bind(&address.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    tracing::warn!(%address, "no device has this address; other members cannot connect to it until it is assigned");
    Ok(socket.into())
}

pub(crate) fn to_tokio_listeners(
    listeners: Vec<std::net::TcpListener>,
) -> Result<Vec<TcpListener>, StartError> {
    listeners
        .into_iter()
        .map(|listener| {
            listener.set_nonblocking(true)?;
            TcpListener::from_std(listener)
        })
        .collect::<Result<_, _>>()
        .map_err(StartError::ListenerRegistration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bind_is_retried_until_the_address_is_free() {
        let former = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = former.local_addr().unwrap();
        let refused = bind_with_retry(address).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::AddrInUse);

        let (bound, ()) = tokio::join!(bind_with_retry(address), async { drop(former) });
        assert_eq!(bound.unwrap().local_addr().unwrap(), address);
    }
}
