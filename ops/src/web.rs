//! The HTTPS server: REST, WebSocket, the web UI and Prometheus metrics.
//!
//! ```text
//!  listener ─TLS─► router ─┬─ rest ──► rpc::dispatch
//!                          ├─ assets        ▲
//!                          │            ws::feeder ◄── the event log
//!                          │                ▼
//!                          └─ ws::socket ◄─► ws::driver (recovery::Hub) ◄─► the peer's hub
//! ```
//! The server runs on one dedicated thread, so clients cannot use more than one core or delay the node's
//! other tasks.

mod calls;
mod driver;
mod feeder;
mod front;
mod json;
mod listener;
mod looker;
mod openapi;
mod page;
mod problem;
mod repeat;
mod rest;
mod socket;
mod tls;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::stream::BoxStream;
use recovery::{Attempt, Census, Entry, Peer, Site};
use runtime::{Clock, Outlet, Shutdown, Subsystem};
use tokio::sync::{oneshot, watch};
use types::Instant;
use types::access::Holder;

use crate::{Answer, Place};
use driver::Post;
pub use openapi::openapi;

/// Between two looks at the configuration, and two tries to listen.
const GLANCE: Duration = Duration::from_millis(500);

/// The node services that only the HTTPS server needs.
pub trait WebPort: Send + Sync + 'static {
    /// What is configured now; `None` for no API over HTTPS.
    fn settings(&self) -> Option<Settings>;
    /// Whose an API key or a login's token is.
    fn bearer(&self, secret: &str) -> Option<Holder>;
    /// Who the holder with this id is by now.
    fn holder(&self, id: &str) -> Option<Holder>;
    /// The token of a login, if the password is right.
    fn login(&self, user: String, password: String, from: IpAddr) -> Answer<'_, String>;
    /// How it is with the other node.
    fn peer(&self) -> Peer;
    /// When this node has given its last role away because an operator wanted it, if it has none since.
    fn given_way(&self) -> Option<Instant>;
    /// Has the other node's [`Web::deliver`] answer a letter.
    fn post(&self, letter: Vec<u8>) -> Answer<'_, Vec<u8>>;
    /// The cluster's log: all that there is, and then what comes.
    fn log(&self) -> BoxStream<'static, Vec<Entry>>;
    /// This node's figures, as Prometheus reads them.
    fn exposition(&self) -> String;
    /// A REST call is over. Never waits.
    fn served(&self, call: Served<'_>);
    /// A recovery is. Never waits.
    fn recovered(&self, attempt: &Attempt);
}

/// The HTTPS server's configuration.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Settings {
    /// Where this node listens.
    pub listen: SocketAddr,
    /// Names, endpoints and limits of WebSocket sessions.
    pub site: Site,
    /// The other node's name, if there is one.
    pub peer: Option<String>,
    /// Where pages may come from that call the API; the nodes' own are among them.
    pub origins: Vec<String>,
    /// REST calls of one address.
    pub requests_per_second: u32,
    /// Whether there is `/metrics`.
    pub prometheus: bool,
}

/// A completed REST call, for telemetry.
#[derive(Clone, Copy, Debug)]
pub struct Served<'a> {
    /// Of HTTP.
    pub method: &'a str,
    /// The path of its route.
    pub route: &'a str,
    /// Of the response.
    pub status: u16,
    /// Until that was made.
    pub took: Duration,
    /// The caller's header of that name (W3C Trace Context).
    pub traceparent: Option<&'a str>,
}

/// The node's handle to the HTTPS server. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Web(watch::Sender<Status>);

/// Each REST call subscribes while it is answered.
type Calls = watch::Sender<()>;

#[derive(Debug, Default)]
struct Status {
    driver: Option<Outlet<Post>>,
    census: Census,
    calls: Calls,
    trouble: Option<String>,
}

/// State shared by all tasks of the HTTPS server.
struct Context {
    port: Arc<dyn WebPort>,
    place: Place,
    clock: Clock,
    settings: watch::Receiver<Arc<Settings>>,
    driver: Outlet<Post>,
    /// Each WebSocket subscribes, so that the end of the last one can be waited for.
    sockets: watch::Sender<()>,
    calls: Calls,
}

impl Context {
    fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.borrow())
    }
}

impl Web {
    /// Its WebSocket sessions, counted a moment ago.
    pub fn census(&self) -> Census {
        self.0.borrow().census
    }

    /// How many REST calls are being answered.
    pub fn calls(&self) -> usize {
        self.0.borrow().calls.receiver_count()
    }

    /// Why it does not listen, if it should.
    pub fn trouble(&self) -> Option<String> {
        self.0.borrow().trouble.clone()
    }

    /// The answer to a letter of the other node; `None` if it is none, or nobody is here to answer.
    pub async fn deliver(&self, letter: Vec<u8>) -> Option<Vec<u8>> {
        let (driver, (answer, answered)) = (self.0.borrow().driver.clone()?, oneshot::channel());
        driver.send(Post::Letter(letter, answer)).await.ok()?;
        answered.await.ok()
    }

    /// Serves whenever `port` says so, until `subsystem` stops. The certificate is in `directory`.
    pub fn start(
        &self,
        port: impl WebPort,
        place: Place,
        (clock, directory): (Clock, PathBuf),
        subsystem: &mut Subsystem,
    ) -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_name("api-aside")
            .build()?;
        let keeper = Keeper {
            web: self.clone(),
            port: Arc::new(port),
            place,
            clock,
            directory,
        };
        subsystem.spawn_thread("api", move |shutdown| {
            runtime.block_on(keeper.run(shutdown));
            runtime.shutdown_background();
        })
    }
}

/// Starts, restarts and stops the server as the configuration changes.
struct Keeper {
    web: Web,
    port: Arc<dyn WebPort>,
    place: Place,
    clock: Clock,
    directory: PathBuf,
}

impl Keeper {
    async fn run(self, mut shutdown: Shutdown) {
        while !shutdown.is_requested() {
            let mut trouble = None;
            if let Some(settings) = self.port.settings() {
                // Whatever a client has caused, it costs sessions of the API and never the node.
                let served = std::panic::AssertUnwindSafe(self.serve(settings, shutdown.clone()))
                    .catch_unwind()
                    .await;
                trouble = served
                    .unwrap_or_else(|_| Err("the server panicked and is restarting".to_owned()))
                    .err();
            }
            if let Some(why) = trouble.as_ref().filter(|_| trouble != self.web.trouble()) {
                tracing::warn!(why, "HTTPS API unavailable");
            }
            self.web.0.send_replace(Status {
                trouble,
                ..Status::default()
            });
            let _or_again = tokio::time::timeout(GLANCE, shutdown.requested()).await;
        }
    }

    /// Until the node stops, or is to listen elsewhere.
    async fn serve(&self, settings: Settings, mut shutdown: Shutdown) -> Result<(), String> {
        let listen = settings.listen;
        let listener = listener::bind(listen)
            .map_err(|error| format!("cannot listen on {listen}: {error}"))?;
        let certificate = tls::Certificate::load(&self.directory, &settings, self.clock)?;
        tracing::info!(%listen, sha256 = certificate.fingerprint(), "HTTPS API listening");
        let ((configured, settings), (driver, posts)) =
            (watch::channel(Arc::new(settings)), driver::mailbox());
        let context = Arc::new(Context {
            port: Arc::clone(&self.port),
            place: self.place.clone(),
            clock: self.clock,
            settings,
            driver,
            sockets: watch::Sender::new(()),
            calls: Calls::default(),
        });
        let (driver, wanted) = driver::Driver::new(&context, self.web.clone())?;
        self.web.0.send_replace(Status {
            driver: Some(context.driver.clone()),
            calls: context.calls.clone(),
            ..Status::default()
        });
        let following = async {
            while tokio::time::timeout(GLANCE, shutdown.requested())
                .await
                .is_err()
                && let Some(now) = self.port.settings().filter(|now| now.listen == listen)
            {
                configured.send_replace(Arc::new(now));
            }
        };
        let working = async {
            let (feeder, log) = feeder::Feeder::begin(&context).await;
            tokio::join!(
                listener::run(listener, certificate, &context),
                feeder.run(log, wanted)
            );
        };
        let serving = async {
            // Cancel safe: the connections that are left are the driver's.
            tokio::select! {
                () = working => {}
                () = following => {}
            }
            let _or_gone = context.driver.send(Post::Leave).await;
        };
        tokio::join!(driver.run(posts), serving);
        Ok(())
    }
}
