//! The web process: it serves HTTPS, REST, the WebSockets and the web page, without any privilege.
//!
//! ```text
//!  listener ─TLS─► router ─┬─ assets
//!                          ├─ login ───┐
//!                          ├─ rest ────┼─► node ◄─link─► the node's `ops::web`
//!                          └─ socket ──┘
//! ```
//! It has the listening sockets and their TLS keys, and can open no file and no connection. It passes each client's key
//! or token to the node, which authenticates and authorizes every call.

mod assets;
mod confine;
mod idempotency;
mod listener;
mod login;
mod node;
mod problem;
mod rest;
mod router;
mod socket;
mod state;

use std::io;
use std::os::fd::AsFd as _;
use std::process::ExitCode;
use std::sync::Arc;

use node::NodeLink;
use ops::web::link::{self, HEARTBEAT_INTERVAL, ProcessSettings};
pub use rest::openapi::openapi_document;
use runtime::watch;
use state::HttpState;
use tokio::net::unix::OwnedReadHalf;
use tokio::net::{TcpListener, UnixStream};

/// Runs the web process until the node closes the control socket, which is its standard input.
pub fn run() -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    match runtime.and_then(|it| it.block_on(serve())) {
        Err(error)
            if !matches!(
                error.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe
            ) =>
        {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
        Ok(()) | Err(_) => ExitCode::SUCCESS,
    }
}

async fn serve() -> io::Result<()> {
    runtime::resident::configure_allocator();
    let control = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    control
        .local_addr()
        .map_err(|_| io::Error::other("only a node can start this command"))?;
    let (input, output) = UnixStream::from_std(control)?.into_split();
    let descriptor_limit = runtime::resident::raise_descriptor_limit();
    let (settings, sites) = (watch::Sender::default(), watch::Sender::default());
    let state = Arc::new(HttpState::new(NodeLink(output), settings.subscribe()));
    confine::drop_privileges()?;
    let heartbeats = async {
        loop {
            link::send_descriptor(state.node.0.as_ref(), None).await?;
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        }
    };
    // Cancel safe: the process exits when any branch completes.
    tokio::select! {
        ended = follow_settings(input, &settings, &sites) => ended,
        ended = heartbeats => ended,
        () = listener::accept_loop(&state, sites.subscribe(), descriptor_limit) => Ok(()),
    }
}

async fn follow_settings(
    mut control: OwnedReadHalf,
    settings: &watch::Sender<ProcessSettings>,
    sites: &watch::Sender<listener::Sites>,
) -> io::Result<()> {
    loop {
        let next: ProcessSettings = link::receive(&mut control, usize::MAX).await?;
        let mut listeners = Vec::new();
        for _ in 0..next.listener_count {
            let socket = link::receive_descriptor(control.as_ref()).await?;
            listeners.push(TcpListener::from_std(
                socket.ok_or(io::ErrorKind::InvalidData)?.into(),
            )?);
        }
        // The node has checked each key.
        let acceptors = next.keys_and_chains.iter();
        let acceptors = acceptors.filter_map(|(local, pem)| {
            Some((
                *local,
                ops::web::acceptor_for(pem.as_bytes(), next.named_certificate.as_ref()).ok()?,
            ))
        });
        sites.send(listener::Sites {
            listeners,
            acceptors: acceptors.collect(),
        });
        settings.send(next);
    }
}
