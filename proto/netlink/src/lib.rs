//! The rtnetlink connection with which the node sets up the links of a network namespace.

use std::io;
use std::ops::Deref;

use rtnetlink::{Handle, LinkMessageBuilder, LinkUnspec};
use tokio::task::JoinSet;

/// The index of the loopback device in every namespace.
pub const LOOPBACK_IFINDEX: u32 = 1;

/// A connection that stays with the namespace in which it was opened. Dropping it closes the socket.
pub struct Connection {
    handle: Handle,
    _socket: JoinSet<()>,
}

impl Connection {
    /// Connects to the calling thread's namespace. The thread must have entered a Tokio runtime.
    pub fn open() -> io::Result<Self> {
        let (socket, handle, _) = rtnetlink::new_connection()?;
        Ok(Self {
            handle,
            _socket: JoinSet::from_iter([async { drop(socket.await) }]),
        })
    }

    /// Applies the settings of `link` to its device.
    pub async fn set(&self, link: LinkMessageBuilder<LinkUnspec>) -> io::Result<()> {
        let request = self.handle.link().set(link.build());
        request.execute().await.map_err(io::Error::other)
    }

    /// Sets the loopback device up, which is down in a new namespace.
    pub async fn set_loopback_up(&self) -> io::Result<()> {
        self.set(LinkUnspec::new_with_ifindex(LOOPBACK_IFINDEX).up())
            .await
    }
}

impl Deref for Connection {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.handle
    }
}
