//! A TCP proxy in front of a member that tests can disconnect.

use std::net::SocketAddr;
use std::sync::Arc;

use runtime::watch;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A TCP proxy in front of one member, which tests can disconnect.
pub(crate) struct TcpProxy {
    pub(crate) address: SocketAddr,
    connected: Arc<watch::Sender<bool>>,
    task: JoinHandle<()>,
}

impl TcpProxy {
    /// Starts a proxy that forwards connections to `target`.
    pub(crate) async fn start(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let connected = Arc::new(watch::Sender::new(true));
        let state = Arc::clone(&connected);
        #[expect(
            clippy::disallowed_methods,
            reason = "the task is aborted when the proxy is dropped"
        )]
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if *state.get() {
                    tokio::spawn(forward_connection(stream, target, state.subscribe()));
                }
            }
        });
        Self {
            address,
            connected,
            task,
        }
    }

    /// Closes all connections, and refuses new ones until `reconnect` is called.
    pub(crate) fn disconnect(&self) {
        self.connected.send(false);
    }

    pub(crate) fn reconnect(&self) {
        self.connected.send(true);
    }
}

impl Drop for TcpProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward_connection(
    mut client: TcpStream,
    target: SocketAddr,
    mut connected: watch::Receiver<bool>,
) {
    let Ok(mut upstream) = TcpStream::connect(target).await else {
        return;
    };
    let cut =
        async { while connected.changed().await.is_ok() && *connected.get_and_mark_seen() {} };
    tokio::select! {
        () = cut => {}
        _end = tokio::io::copy_bidirectional(&mut client, &mut upstream) => {}
    }
}
