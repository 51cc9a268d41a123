//! The RADIUS servers of a tunnel: checks passwords, relays charon's requests, and watches whether a server answers.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use config::valid::{Radius, Tunnel};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use remote::Network;
use remote::radius::{MAX_PACKET_BYTES, check_password, exchange};
use runtime::daemon::Namespace;
use runtime::watch;
use tokio::net::UdpSocket;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The loopback port at which charon reaches the first server. The others follow.
pub(crate) const FIRST_RELAY_PORT: u16 = 1_812;
/// Leaves a user the time to confirm a login on a second device.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(45);
const PROBE_TIMEOUT: Duration = Duration::from_secs(12);
/// The pause before the second probe, whose failure is reported, and before each later one.
const PROBE_PAUSES: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(10)];
/// A login that every server refuses, which shows that it answers.
const PROBE_LOGIN: (&str, &str) = ("tandem-probe", "");

struct Servers {
    network: Arc<dyn Network>,
    settings: Radius,
    /// The NAS-Identifier.
    tunnel: String,
    probe_request: Notify,
    error: watch::Sender<Option<String>>,
}

/// The client of one tunnel. Dropping it ends its tasks.
pub(crate) struct RadiusClient {
    servers: Arc<Servers>,
    tasks: JoinSet<()>,
}

impl RadiusClient {
    /// Returns `None` if `tunnel` does not use RADIUS.
    pub(crate) fn start(network: &Arc<dyn Network>, tunnel: &Tunnel) -> Option<Self> {
        let servers = Arc::new(Servers {
            network: Arc::clone(network),
            settings: tunnel.remote_access()?.radius.clone()?,
            tunnel: tunnel.name.to_string(),
            probe_request: Notify::new(),
            error: watch::Sender::default(),
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&servers).probe_on_request());
        Some(Self { servers, tasks })
    }

    pub(crate) fn settings(&self) -> &Radius {
        &self.servers.settings
    }

    /// Finds out whether a server answers. [`Self::error`] gets the result.
    pub(crate) fn probe(&self) {
        self.servers.probe_request.notify_one();
    }

    pub(crate) fn error(&self) -> Option<String> {
        self.servers.error.cloned()
    }

    /// Whether the servers accept a login; `None` if none answers.
    pub(crate) fn check(
        &self,
        user: String,
        password: String,
    ) -> impl Future<Output = Option<bool>> + use<> {
        let servers = Arc::clone(&self.servers);
        async move {
            let result = servers.check((&user, &password), LOGIN_TIMEOUT).await;
            result
                .inspect_err(|_| servers.probe_request.notify_one())
                .ok()
        }
    }

    /// Carries the requests of a daemon in `namespace`, which has no route to the servers.
    pub(crate) async fn relay_from(&mut self, namespace: &Namespace) -> io::Result<()> {
        for (port, server) in (FIRST_RELAY_PORT..).zip(&self.servers.settings.servers) {
            let bind = move || {
                let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
                socket.set_nonblocking(true)?;
                UdpSocket::from_std(socket)
            };
            self.tasks
                .spawn(Arc::clone(&self.servers).relay(namespace.run(bind).await?, server.clone()));
        }
        Ok(())
    }
}

impl Servers {
    async fn check(&self, login: (&str, &str), limit: Duration) -> Result<bool> {
        let answer = timeout(
            limit,
            check_password(&*self.network, &self.settings, &self.tunnel, login),
        )
        .await;
        answer
            .ok()
            .context("there is no answer; check the secret, and the server's list of clients")?
    }

    async fn probe_on_request(self: Arc<Self>) {
        loop {
            self.probe_request.notified().await;
            let mut has_failed = false;
            while let Err(error) = self.check(PROBE_LOGIN, PROBE_TIMEOUT).await {
                if has_failed {
                    self.error.send_if_changed(Some(format!("{error:#}")));
                }
                let [first, later] = PROBE_PAUSES;
                sleep(if std::mem::replace(&mut has_failed, true) {
                    later
                } else {
                    first
                })
                .await;
            }
            self.error.send_if_changed(None);
        }
    }

    /// charon has one open request on each of its few sockets, which bounds `exchanges`.
    async fn relay(self: Arc<Self>, socket: UdpSocket, server: String) {
        let (mut open, mut exchanges) = (BTreeSet::new(), FuturesUnordered::new());
        let (servers, server) = (&*self, &server);
        loop {
            let mut request = Vec::with_capacity(MAX_PACKET_BYTES);
            tokio::select! {
                Ok((_, from)) = socket.recv_buf_from(&mut request) => {
                    // The exchange repeats a request by itself.
                    if open.insert(request.clone()) {
                        exchanges.push(async move {
                            let answer = exchange(&*servers.network, &servers.settings, server, &request);
                            (timeout(LOGIN_TIMEOUT, answer).await, from, request)
                        });
                    }
                }
                Some((answer, to, request)) = exchanges.next() => {
                    open.remove(&request);
                    match answer {
                        Ok(Ok(answer)) => drop(socket.send_to(&answer, to).await),
                        Ok(Err(_)) | Err(_) => self.probe_request.notify_one(),
                    }
                }
                else => {}
            }
        }
    }
}
