//! Copies IP packets between two devices where BPF programs cannot be loaded, as in an unprivileged container.

use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::AsFd as _;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use runtime::daemon::Namespace;
use socket2::SockRef;
use xdp::IpPacketSocket;

/// The packets that are copied in one direction before the other has its turn.
const BATCH_PACKETS: usize = 64;
const RECEIVE_BUFFER_BYTES: usize = 2 << 20;

/// The copying thread, which ends when this is dropped.
pub(super) struct Relay {
    _stop_on_close: PipeWriter,
}

impl Relay {
    pub(super) async fn start(namespace: &Namespace, [a, b]: [String; 2]) -> io::Result<Self> {
        let sockets = namespace
            .run(move || Ok([listen(&a)?, listen(&b)?]))
            .await?;
        let (stopped, stop) = io::pipe()?;
        std::thread::Builder::new()
            .name("tunnel-relay".to_owned())
            .spawn(move || copy_until_stopped(&sockets, &stopped))?;
        Ok(Self {
            _stop_on_close: stop,
        })
    }
}

fn listen(device: &str) -> io::Result<IpPacketSocket> {
    let socket = IpPacketSocket::open(device)?;
    socket.disable_offloads()?;
    SockRef::from(&socket).set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
    socket.listen()?;
    Ok(socket)
}

fn copy_until_stopped([a, b]: &[IpPacketSocket; 2], stopped: &PipeReader) {
    let mut buffer = vec![0; usize::from(u16::MAX)];
    loop {
        let mut inputs =
            [stopped.as_fd(), a.as_fd(), b.as_fd()].map(|it| PollFd::new(it, PollFlags::POLLIN));
        if poll(&mut inputs, PollTimeout::NONE).is_ok() && inputs[0].any() == Some(true) {
            return;
        }
        for (from, to) in [(a, b), (b, a)] {
            for _ in 0..BATCH_PACKETS {
                match from.receive(&mut buffer) {
                    // A device that is full or down loses the packet, as it would after a redirect.
                    Ok(Some(packet)) => drop(to.send(packet)),
                    Ok(None) => {}
                    Err(_) => break,
                }
            }
        }
    }
}
