//! The listening sockets. The node opens them, because the web process may not.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};

use socket2::{Domain, Socket, Type};

/// Size of each socket's kernel send buffer. With autotuning, megabytes of buffer would hide a slow client.
const SEND_BUFFER_BYTES: usize = 128 << 10;
const LISTEN_BACKLOG: i32 = 1_024;

/// Opens a TCP listener on `address`. With `freebind`, succeeds even if no device has the address yet.
pub(super) fn bind(address: SocketAddr, freebind: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM.nonblocking(),
        None,
    )?;
    socket.set_reuse_address(true)?;
    socket.set_send_buffer_size(SEND_BUFFER_BYTES)?;
    match address {
        SocketAddr::V4(_) => socket.set_freebind_v4(freebind)?,
        SocketAddr::V6(_) => socket.set_freebind_v6(freebind)?,
    }
    socket.bind(&address.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    Ok(socket.into())
}

pub(super) fn unassigned_address_error(address: SocketAddr) -> Option<String> {
    let error = std::net::UdpSocket::bind((address.ip(), 0)).err()?;
    (error.kind() == io::ErrorKind::AddrNotAvailable)
        .then(|| format!("cannot listen on {address}: {error}"))
}

/// The listeners of [`super::WebSettings::extra_listen_addresses`]; `None` where binding failed.
#[derive(Default)]
pub(super) struct ExtraListeners(BTreeMap<SocketAddr, Option<TcpListener>>);

impl ExtraListeners {
    /// Returns whether a listener was opened or closed.
    pub(super) fn sync_with(&mut self, addresses: &[SocketAddr]) -> bool {
        let before: Vec<_> = self.open().map(|it| *it.0).collect();
        self.0.retain(|address, _| addresses.contains(address));
        for &address in addresses {
            let warn = |error: &io::Error| tracing::warn!(%address, %error, "cannot listen for host-service web; retrying");
            let entry = self.0.entry(address);
            let entry =
                entry.and_modify(|it| *it = it.take().or_else(|| bind(address, false).ok()));
            entry.or_insert_with(|| bind(address, false).inspect_err(warn).ok());
        }
        self.open().map(|it| it.0).ne(&before)
    }

    pub(super) fn has_bind_failure(&self) -> bool {
        self.0.values().any(Option::is_none)
    }

    pub(super) fn open(&self) -> impl Iterator<Item = (&SocketAddr, &TcpListener)> {
        self.0
            .iter()
            .filter_map(|(address, it)| Some((address, it.as_ref()?)))
    }
}
