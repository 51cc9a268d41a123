//! The node's side of the HTTPS server. The unprivileged web process, in the crate `https`, talks to the clients.
//!
//! ```text
//!  web process ◄─link─► process ─► channel ─┬─────────────────► rpc::dispatch
//!                                           │                        ▲
//!                                           │                    ws::feeder ◄── the event log
//!                                           │                        ▼
//!                                           └─ ws::socket ◄─► ws::driver (recovery::Hub) ◄─► the peer's hub
//! ```
//! This side runs on one dedicated thread, so clients cannot delay the node's other tasks.

mod channel;
mod context;
pub mod link;
mod listeners;
mod port;
mod process;
mod tls;
mod ws;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use recovery::HubStats;
use runtime::{Clock, Shutdown, Subsystem, watch};
use tokio::sync::oneshot;

use crate::backend::slot::BackendSlot;
use context::{HubDriverMessage, InProgressCallCounter, ServerContext, ServerStatus};
pub use port::{
    CertificateSettings, CompletedRestCall, KeyAndChain, Login, LoginError, LoginRequest,
    OpenIdStart, WebBackend, WebSettings,
};
use process::WebProcess;
pub use tls::acceptor_for;
use tls::selector::CertificateSelector;
pub use tls::selector::{CertificateChannels, CertificateSource, CertificateStatus};
pub use tls::shared::CertificateRecords;
pub use ws::socket::{CLOSE_SEND_TIMEOUT, FRAME_QUEUE_CAPACITY};
use ws::{driver, feeder};

/// The path below which the REST routes are.
pub const API_BASE_PATH: &str = "/api/v1";
const LISTEN_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The node's handle to the HTTPS server. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct WebServerHandle {
    status: watch::Sender<ServerStatus>,
    certificates: CertificateChannels,
}

impl WebServerHandle {
    /// Creates the handle of a server that derives the web CA's key from the cluster CA's, if there is one.
    pub fn new(authority_key_file: Option<PathBuf>) -> Self {
        let certificates = CertificateChannels {
            authority_key_file,
            ..CertificateChannels::default()
        };
        Self {
            status: watch::Sender::default(),
            certificates,
        }
    }

    /// The server's certificates.
    pub const fn certificates(&self) -> &CertificateChannels {
        &self.certificates
    }

    /// Recent statistics of the WebSocket sessions.
    pub fn websocket_stats(&self) -> HubStats {
        self.status.get().websocket_stats
    }

    /// The number of REST calls in progress.
    pub fn calls_in_progress(&self) -> usize {
        self.status.get().calls_in_progress.receiver_count()
    }

    /// The reason why the server does not answer although it is configured to.
    pub fn fault(&self) -> Option<String> {
        self.listen_error()
            .or_else(|| self.status.get().process_failure.clone())
    }

    fn listen_error(&self) -> Option<String> {
        self.status.get().listen_error.clone()
    }

    /// Passes a `message` from the peer's hub to the local hub and returns the reply. Returns `None` if the message is
    /// invalid or the server is not running.
    pub async fn handle_peer_message(&self, message: Vec<u8>) -> Option<Vec<u8>> {
        let (driver, (answer, answered)) = (
            self.status.get().websocket_hub_mailbox.clone()?,
            oneshot::channel(),
        );
        let request = HubDriverMessage::PeerRequest(message, answer);
        driver.send(request).await.ok()?;
        answered.await.ok()
    }

    /// Starts the server thread, which serves while `port` has settings, until `subsystem` stops. The certificate is
    /// stored in `directory`, and `program` is the executable of the web process.
    pub fn start(
        &self,
        port: impl WebBackend,
        slot: BackendSlot,
        (clock, directory, program): (Clock, PathBuf, PathBuf),
        subsystem: &mut Subsystem,
    ) -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_name("api-aside")
            .build()?;
        let supervisor = ServerSupervisor {
            web: self.clone(),
            settings_changes: port.settings_changes(),
            port: Arc::new(port),
            slot,
            clock,
            directory,
            program,
        };
        subsystem.spawn_thread("api", move |shutdown| {
            runtime.block_on(supervisor.run(shutdown));
            runtime.shutdown_background();
        })
    }
}

/// Starts, restarts and stops the server as the configuration changes.
struct ServerSupervisor {
    web: WebServerHandle,
    port: Arc<dyn WebBackend>,
    settings_changes: BoxStream<'static, ()>,
    slot: BackendSlot,
    clock: Clock,
    directory: PathBuf,
    program: PathBuf,
}

impl ServerSupervisor {
    async fn run(mut self, mut shutdown: Shutdown) {
        while !shutdown.is_requested() {
            let (settings, mut listen_error) = (self.port.settings(), None);
            let was_enabled = settings.is_some();
            if let Some(settings) = settings {
                // A panic caused by a client ends only the API sessions, never the node.
                let serving = Box::pin(self.serve(settings, shutdown.clone()));
                let served = std::panic::AssertUnwindSafe(serving).catch_unwind().await;
                let panicked = |_| Err("the server panicked and is restarting".to_owned());
                listen_error = served.unwrap_or_else(panicked).err();
            }
            if let Some(why) = listen_error
                .as_ref()
                .filter(|_| listen_error != self.web.listen_error())
            {
                tracing::warn!(why, "HTTPS API unavailable");
            }
            self.web.status.send(ServerStatus {
                listen_error,
                ..ServerStatus::default()
            });
            self.wait_for_settings_change(was_enabled, &mut shutdown)
                .await;
        }
    }

    /// Waits for new settings or the shutdown, but only for [`LISTEN_RETRY_INTERVAL`] if `must_retry` is set.
    async fn wait_for_settings_change(&mut self, must_retry: bool, shutdown: &mut Shutdown) {
        // Cancel safe: all branches only wait.
        tokio::select! {
            Some(()) = self.settings_changes.next() => {}
            () = tokio::time::sleep(LISTEN_RETRY_INTERVAL), if must_retry => {}
            () = shutdown.requested() => {}
        }
    }

    fn load_certificates(&self, settings: &WebSettings) -> Result<CertificateSelector, String> {
        let channels = self.web.certificates.clone();
        let loaded = CertificateSelector::load(
            &self.directory,
            Arc::new(settings.clone()),
            channels,
            self.clock,
        )?;
        tracing::info!(listen = %settings.listen, sha256 = loaded.fingerprint(), "HTTPS API listening");
        Ok(loaded)
    }

    /// Passes new settings on, until the node stops or the listen address changes.
    async fn follow_settings(
        &mut self,
        configured: &watch::Sender<WebSettings>,
        shutdown: &mut Shutdown,
    ) {
        let listen = configured.get().listen;
        loop {
            self.wait_for_settings_change(self.web.listen_error().is_some(), shutdown)
                .await;
            let now = self.port.settings().filter(|now| now.listen == listen);
            let Some(now) = now.filter(|_| !shutdown.is_requested()) else {
                return;
            };
            configured.send_if_changed(now);
            if self.web.listen_error().is_some() {
                self.web.status.send_modify(|status| {
                    status.listen_error = listeners::unassigned_address_error(listen);
                });
            }
        }
    }

    /// Serves until the node stops or the listen address changes.
    async fn serve(&mut self, settings: WebSettings, mut shutdown: Shutdown) -> Result<(), String> {
        let listen = settings.listen;
        // Host-service addresses are served even while the node lacks its API address.
        let listener = listeners::bind(listen, !settings.extra_listen_addresses.is_empty())
            .map_err(|error| format!("cannot listen on {listen}: {error}"))?;
        let certificate = self.load_certificates(&settings)?;
        let ((configured, settings), (websocket_hub_mailbox, messages)) =
            (watch::channel(settings), driver::driver_mailbox());
        let context = Arc::new(ServerContext {
            node_services: Arc::clone(&self.port),
            backend_slot: self.slot.clone(),
            clock: self.clock,
            certificates: self.web.certificates.clone(),
            settings,
            websocket_hub_mailbox,
            open_websocket_tracker: watch::Sender::new(()),
            calls_in_progress: InProgressCallCounter::default(),
        });
        let (websocket_hub_mailbox, wanted) =
            driver::HubDriver::new(&context, self.web.status.clone())?;
        self.web.status.send(ServerStatus {
            websocket_hub_mailbox: Some(context.websocket_hub_mailbox.clone()),
            calls_in_progress: context.calls_in_progress.clone(),
            listen_error: listeners::unassigned_address_error(listen),
            ..ServerStatus::default()
        });
        let status = self.web.status.clone();
        let mut process = WebProcess::new(
            &context,
            status,
            self.program.clone(),
            (listener, certificate),
        );
        let following = self.follow_settings(&configured, &mut shutdown);
        let working = async {
            let (feeder, log) = feeder::HubFeeder::start(&context).await;
            tokio::join!(process.run(), feeder.run(log, wanted));
        };
        let serving = async {
            // Cancel safe: the process and its channels remain, and the driver closes the WebSockets.
            tokio::select! {
                () = working => {}
                () = following => {}
            }
            let mailbox = &context.websocket_hub_mailbox;
            let _driver_stopped = mailbox.send(HubDriverMessage::Shutdown).await;
        };
        tokio::join!(websocket_hub_mailbox.run(messages), serving);
        Ok(())
    }
}
