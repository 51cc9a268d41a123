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

mod assets;
mod context;
mod idempotency;
mod listener;
mod port;
mod problem;
mod rest;
mod router;
mod state;
mod tls;
mod ws;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use recovery::Census;
use runtime::{Clock, Shutdown, Subsystem};
use tokio::sync::{oneshot, watch};

use crate::backend::slot::NodeSlot;
use context::{Calls, Context, DriverMessage, Status};
pub use port::{Served, Settings, WebPort};
pub use rest::openapi::openapi;
use ws::{driver, feeder};

/// Between two looks at the configuration, and two tries to listen.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The node's handle to the HTTPS server. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Web(watch::Sender<Status>);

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
        driver
            .send(DriverMessage::Letter(letter, answer))
            .await
            .ok()?;
        answered.await.ok()
    }

    /// Serves whenever `port` says so, until `subsystem` stops. The certificate is in `directory`.
    pub fn start(
        &self,
        port: impl WebPort,
        place: NodeSlot,
        (clock, directory): (Clock, PathBuf),
        subsystem: &mut Subsystem,
    ) -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_name("api-aside")
            .build()?;
        let supervisor = Supervisor {
            web: self.clone(),
            port: Arc::new(port),
            place,
            clock,
            directory,
        };
        subsystem.spawn_thread("api", move |shutdown| {
            runtime.block_on(supervisor.run(shutdown));
            runtime.shutdown_background();
        })
    }
}

/// Starts, restarts and stops the server as the configuration changes.
struct Supervisor {
    web: Web,
    port: Arc<dyn WebPort>,
    place: NodeSlot,
    clock: Clock,
    directory: PathBuf,
}

impl Supervisor {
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
            let _or_again = tokio::time::timeout(POLL_INTERVAL, shutdown.requested()).await;
        }
    }

    /// Until the node stops, or is to listen elsewhere.
    async fn serve(&self, settings: Settings, mut shutdown: Shutdown) -> Result<(), String> {
        let listen = settings.listen;
        // Host-service addresses are served even while the node lacks its API address.
        let listener = listener::bind_with(listen, !settings.also_listen.is_empty())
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
        let (driver, wanted) = driver::Driver::new(&context, self.web.0.clone())?;
        self.web.0.send_replace(Status {
            driver: Some(context.driver.clone()),
            calls: context.calls.clone(),
            trouble: listener::absence(listen),
            ..Status::default()
        });
        let following = async {
            while tokio::time::timeout(POLL_INTERVAL, shutdown.requested())
                .await
                .is_err()
                && let Some(now) = self.port.settings().filter(|now| now.listen == listen)
            {
                configured.send_replace(Arc::new(now));
                if self.web.trouble().is_some() {
                    self.web
                        .0
                        .send_modify(|status| status.trouble = listener::absence(listen));
                }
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
            let _or_gone = context.driver.send(DriverMessage::Leave).await;
        };
        tokio::join!(driver.run(posts), serving);
        Ok(())
    }
}
