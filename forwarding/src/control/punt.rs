//! Carries routing protocol packets between a network-interface and its punt interface, the veth
//! that FRR uses.
//!
//! ```text
//!  session processors ──BGP, OSPF, BFD──► queue ──► veth ──► the kernel of the routing stack's namespace
//!  first session processor ◄── hand-over ◄────────── veth ◄──┘
//! ```
//!
//! Both queues tail-drop as `queue-full`. The protocols retransmit, and a flood cannot delay
//! forwarded packets.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use runtime::Mailbox;
use runtime::mailbox::mailbox;
use tokio::io::Interest;
use tokio::net::UnixDatagram;
use types::Giid;

use crate::control::context::Context;
use crate::io::port::{BATCH, Offload, Port, RawSocket, RxBatch};
use crate::state::outbox::Stage;

/// Frames that may wait for a twin: more than a TCP window of a full table.
const FRAMES: usize = 1024;

/// The data plane's end of a punt interface.
pub struct PuntPort {
    interface: Giid,
    port: RawSocket,
    /// The port's socket once more, to wait for.
    socket: OwnedFd,
}

impl PuntPort {
    /// Opens the device `ifindex` of the calling thread's network namespace, whose other end stands for `interface`.
    pub fn open(interface: Giid, ifindex: u32) -> io::Result<Self> {
        let port = RawSocket::open(ifindex, None)?;
        let mut sockets = Vec::new();
        port.poll_fds(&mut sockets);
        let socket = sockets.first().ok_or(io::ErrorKind::NotFound)?;
        Ok(Self {
            interface,
            socket: socket.try_clone_to_owned()?,
            port,
        })
    }
}

/// Exchanges routing protocol packets with FRR. It is owned, so that it can move into a task.
pub struct PuntHandle(pub(super) Arc<Context>);

impl PuntHandle {
    /// Carries frames to `twin` and from it, until this is dropped or the interface has another one.
    pub async fn serve(self, punt_port: PuntPort) -> io::Result<()> {
        let PuntPort {
            interface,
            mut port,
            socket,
        } = punt_port;
        // The runtime has no type for packet sockets; nothing is asked of this one but when to read.
        let socket = std::os::unix::net::UnixDatagram::from(socket);
        socket.set_nonblocking(true)?;
        let socket = UnixDatagram::from_std(socket)?;
        let (outlet, mut frames) = mailbox(FRAMES);
        self.0.shared.punt_queues.rcu(|punt_queues| {
            let mut punt_queues = Arc::unwrap_or_clone(Arc::clone(punt_queues));
            punt_queues.insert(interface, outlet.clone());
            punt_queues
        });
        drop(outlet);
        let mut batch = RxBatch::default();
        loop {
            // Cancel safe: both only wait, and a frame is taken when its branch wins.
            tokio::select! {
                frame = frames.next() => match frame {
                    Some(first) => deliver(first, &mut frames, &mut port),
                    None => return Ok(()),
                },
                fetched = socket.async_io(Interest::READABLE, || fetch(&mut port, &mut batch)) => {
                    fetched?;
                    self.send_on(interface, &mut batch);
                }
            }
            tokio::task::yield_now().await;
        }
    }

    fn send_on(&self, interface: Giid, batch: &mut RxBatch) {
        let now = self.0.factory.clock.now();
        for index in 0..batch.len() {
            if let Some((frame, offload)) = batch.frame(index) {
                self.0
                    .inject((interface, Stage::Spoken), (frame, offload), now);
            }
        }
        batch.clear();
    }
}

/// A twin that is set down says so once, by an error that ends nothing.
fn fetch(port: &mut RawSocket, batch: &mut RxBatch) -> io::Result<()> {
    if port.receive(batch).is_ok() && batch.is_empty() {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    Ok(())
}

fn deliver(
    first: (Vec<u8>, Offload),
    rest: &mut Mailbox<(Vec<u8>, Offload)>,
    port: &mut RawSocket,
) {
    let rest = core::iter::from_fn(|| rest.try_next());
    for (frame, offload) in core::iter::once(first).chain(rest).take(BATCH) {
        port.queue(&frame, offload);
    }
    // What a twin without a carrier refuses is lost as on a cable.
    let _counted_nowhere = port.flush();
}
