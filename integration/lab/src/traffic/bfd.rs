//! Simulates a provider gateway that runs BFD with the nodes, using Tandem's BFD implementation on kernel
//! sockets.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bfd::{Action, Event, Session, SessionConfig};
use runtime::Clock;
use wire::bfd::{MIN_SOURCE_PORT, PORT, TTL};

use super::{TrafficError, socket_error};
use crate::host::Host;
use crate::netns::NamespaceError;
use crate::sys;

/// The receive timeout of the BFD thread, shorter than any BFD timer in the lab.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A BFD neighbor that stops on drop.
#[derive(Debug)]
pub struct BfdSpeaker {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<(), NamespaceError>>>,
}

impl BfdSpeaker {
    /// Starts a passive BFD speaker on the IPv4 addresses of `host`. It accepts any peer and uses `interval` in both
    /// directions.
    pub fn start(host: &Host, interval: Duration, clock: Clock) -> Result<Self, TrafficError> {
        let open = || -> io::Result<[UdpSocket; 2]> {
            let listener = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT))?;
            listener.set_read_timeout(Some(POLL_INTERVAL))?;
            let speaker = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, MIN_SOURCE_PORT))?;
            speaker.set_ttl(TTL.into())?;
            Ok([listener, speaker])
        };
        let sockets = host.run(open)?.map_err(socket_error("BFD socket"))?;
        let stop = Arc::<AtomicBool>::default();
        let ends = Arc::clone(&stop);
        let thread = host.spawn_thread("bfd", move || {
            sys::set_realtime_priority();
            run_sessions(&sockets, interval, clock, &ends);
        })?;
        Ok(Self {
            stop,
            thread: Some(thread),
        })
    }
}

impl Drop for BfdSpeaker {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A panic in the thread has already been printed.
            let _ended = thread.join();
        }
    }
}

fn run_sessions(
    [listener, speaker]: &[UdpSocket; 2],
    interval: Duration,
    clock: Clock,
    stop: &AtomicBool,
) {
    let mut sessions: BTreeMap<IpAddr, Session> = BTreeMap::new();
    let mut number = NonZeroU32::MIN;
    let mut buffer = [0; 128];
    let send = |to: IpAddr, actions: Vec<Action>| {
        for action in actions {
            if let Action::Send(control) = action {
                // BFD treats a failed send like a lost packet.
                let _unsent =
                    speaker.send_to(&wire::bfd::encode(&control), SocketAddr::new(to, PORT));
            }
        }
    };
    while !stop.load(Ordering::Relaxed) {
        let received = listener.recv_from(&mut buffer);
        let now = clock.now();
        if let Ok((length, from)) = received
            && let Ok(control) = wire::bfd::decode(buffer.get(..length).unwrap_or(&[]))
        {
            let session = sessions.entry(from.ip()).or_insert_with(|| {
                number = number.checked_add(1).unwrap_or(NonZeroU32::MIN);
                let plan = SessionConfig {
                    discriminator: number,
                    desired_min_tx: interval,
                    required_min_rx: interval,
                    detect_mult: 3,
                    is_multihop: false,
                    seed: number.get().into(),
                };
                Session::new(plan, now)
            });
            send(from.ip(), session.handle(Event::Received(control), now));
        }
        for (to, session) in &mut sessions {
            if session.next_deadline().is_some_and(|due| due <= now) {
                send(*to, session.handle(Event::Tick, now));
            }
        }
    }
}
