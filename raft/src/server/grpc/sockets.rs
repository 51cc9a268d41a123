//! Binds or adopts the listening sockets.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

use crate::error::StartError;
use crate::plan::Listen;

/// Between two tries at an address that is in use, and how many there are.
const PAUSE: Duration = Duration::from_millis(50);
const PAUSES: u32 = 100;
const BACKLOG: i32 = 128;

/// Takes the addresses on which other members reach this one.
pub(crate) async fn bind(listen: Listen) -> Result<Vec<std::net::TcpListener>, StartError> {
    let addresses = match listen {
        Listen::Bound(listeners) => return Ok(listeners),
        Listen::Addresses(addresses) => addresses,
    };
    let mut listeners = Vec::new();
    for address in addresses {
        let listener = bind_to(address).await;
        listeners.push(listener.map_err(|source| StartError::Listen { address, source })?);
    }
    Ok(listeners)
}

/// A former process that was killed lets go of its data directory first, and a moment later of its addresses.
async fn bind_to(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let mut pauses = 0..PAUSES;
    loop {
        match std::net::TcpListener::bind(address).or_else(|error| bind_absent(address, error)) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && pauses.next().is_some() => {
                tokio::time::sleep(PAUSE).await;
            }
            bound => return bound,
        }
    }
}

/// Listens on `address` if `error` says that no device has it. Connections arrive once it is assigned.
///
/// A direct cable to a dead peer has no carrier, and network managers then assign no address.
fn bind_absent(address: SocketAddr, error: io::Error) -> io::Result<std::net::TcpListener> {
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
    socket.listen(BACKLOG)?;
    tracing::warn!(%address, "no device has this address; other members cannot connect to it until it is assigned");
    Ok(socket.into())
}

/// Makes bound sockets usable by the current runtime.
pub(crate) fn adopt(listeners: Vec<std::net::TcpListener>) -> Result<Vec<TcpListener>, StartError> {
    listeners
        .into_iter()
        .map(|listener| {
            listener.set_nonblocking(true)?;
            TcpListener::from_std(listener)
        })
        .collect::<Result<_, _>>()
        .map_err(StartError::Listener)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_address_that_is_about_to_be_free_is_waited_for() {
        let former = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = former.local_addr().unwrap();
        let refused = bind_to(address).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::AddrInUse);

        let (bound, ()) = tokio::join!(bind_to(address), async { drop(former) });
        assert_eq!(bound.unwrap().local_addr().unwrap(), address);
    }
}
