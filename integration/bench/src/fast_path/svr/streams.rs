//! Runs verified downloads: each server sends 1 kB five times per second to a client that sends no data.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};
use runtime::Clock;
use types::Instant;

use crate::fast_path::ROUTER_START_TIMEOUT;
use lab::host::Host;

/// Bytes that each server sends per `CHUNK_INTERVAL`. The servers' sends are staggered.
const CHUNK_BYTES: usize = 1_000;
const CHUNK_INTERVAL: Duration = Duration::from_millis(200);

/// All downloads, running in one thread. They stop when this is dropped.
pub(super) struct DownloadRunner {
    is_ending: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<Vec<Download>>>>,
}

/// One TCP connection, with both its ends.
pub(super) struct Download {
    client: TcpStream,
    server: TcpStream,
    bytes_sent: usize,
    bytes_received: usize,
    /// The time of each read that returned data.
    pub(super) read_times: Vec<Instant>,
}

impl DownloadRunner {
    /// Starts `count` downloads, and returns after they have run for a second.
    pub(super) fn start(
        client: &Host,
        (server, address): (&Host, Ipv4Addr),
        count: u16,
        clock: Clock,
    ) -> Result<Self> {
        let listener = server.run(|| TcpListener::bind((address, 0)))??;
        let one = |_| {
            let client = TcpStream::connect_timeout(&listener.local_addr()?, ROUTER_START_TIMEOUT)?;
            let (server, _) = listener.accept()?;
            client.set_nonblocking(true)?;
            server.set_nonblocking(true)?;
            server.set_nodelay(true)?;
            Ok(Download {
                client,
                server,
                bytes_sent: 0,
                bytes_received: 0,
                read_times: Vec::new(),
            })
        };
        let all = client.run(|| (0..count).map(one).collect::<Result<_>>())??;
        let is_ending = Arc::new(AtomicBool::new(false));
        let asked = Arc::clone(&is_ending);
        let thread = std::thread::spawn(move || run_downloads(all, &asked, clock));
        std::thread::sleep(Duration::from_secs(1));
        Ok(Self {
            is_ending,
            thread: Some(thread),
        })
    }

    /// Stops the servers and waits until the clients have received all data. Fails on a reset or corrupt data.
    pub(super) fn finish(mut self) -> Result<Vec<Download>> {
        self.is_ending.store(true, Ordering::Relaxed);
        let thread = self.thread.take().context("the downloads have ended")?;
        thread
            .join()
            .map_err(|_| anyhow!("the downloads' thread has failed"))?
    }
}

impl Drop for DownloadRunner {
    fn drop(&mut self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }
}

impl Download {
    /// Whether the client has received all that was sent.
    pub(super) const fn is_complete(&self) -> bool {
        self.bytes_received == self.bytes_sent
    }

    fn send(&mut self) -> Result<()> {
        let piece: Vec<_> = download_bytes_from(self.bytes_sent)
            .take(CHUNK_BYTES)
            .collect();
        match self.server.write(&piece) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            written => self.bytes_sent += written.context("a server's connection has ended")?,
        }
        Ok(())
    }

    fn receive(&mut self, buffer: &mut [u8], now: Instant) -> Result<()> {
        let length = self
            .client
            .read(buffer)
            .context("a client's connection has ended")?;
        let is_right = download_bytes_from(self.bytes_received)
            .zip(buffer.iter().take(length))
            .all(|(wanted, it)| wanted == *it);
        ensure!(
            length > 0 && is_right,
            "a download is corrupt after byte {}",
            self.bytes_received
        );
        self.bytes_received += length;
        self.read_times.push(now);
        Ok(())
    }
}

/// The download's bytes from `offset` on. The pattern's period is a prime.
fn download_bytes_from(offset: usize) -> impl Iterator<Item = u8> {
    (0..251).cycle().skip(offset % 251)
}

fn run_downloads(
    mut all: Vec<Download>,
    is_ending: &AtomicBool,
    clock: Clock,
) -> Result<Vec<Download>> {
    let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
    for (place, it) in (0..).zip(&all) {
        epoll.add(&it.client, EpollEvent::new(EpollFlags::EPOLLIN, place))?;
    }
    let (mut events, mut buffer) = (vec![EpollEvent::empty(); all.len()], vec![0; 1 << 16]);
    let (pause, mut turns) = (
        CHUNK_INTERVAL / u32::try_from(all.len())?,
        (0..all.len()).cycle(),
    );
    let mut due = clock.now();
    loop {
        let now = clock.now();
        if !is_ending.load(Ordering::Relaxed) {
            while due <= now
                && let Some(next) = turns.next().and_then(|it| all.get_mut(it))
            {
                next.send()?;
                due += pause;
            }
        } else if all.iter().all(Download::is_complete) || now > due + ROUTER_START_TIMEOUT {
            return Ok(all);
        }
        std::thread::sleep(Duration::from_millis(1));
        let ready = epoll.wait(&mut events, 0_u8)?;
        for event in events.iter().take(ready) {
            let download = all.get_mut(usize::try_from(event.data())?);
            download
                .context("no such download")?
                .receive(&mut buffer, clock.now())?;
        }
    }
}
