//! The HTTPS API on a simulated clock, for sessions that last a day.
//!
//! A whole node needs the kernel's clock, so this server has no router and an empty log.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use integration::api::API_PORT;
use lab::host::Host;
use lab::topology::pair_witness::WITNESS_ADDRESS;
use ops::web::{
    CompletedRestCall, Login, LoginError, LoginRequest, OpenIdStart, WebBackend, WebServerHandle,
    WebSettings,
};
use ops::{ApiError, BackendSlot, ReplyFuture};
use recovery::{Entry, HubConfig, PeerLiveness, RecoveryAttempt};
use runtime::{Clock, Subsystem};
use tokio::sync::Semaphore;
use types::access::{AuthenticatedClient, Caller};

/// The step by which the simulated clock advances on each request; less than a client's idle timeout.
const CLOCK_STEP: Duration = Duration::from_secs(30);

/// An API server with a simulated clock, which listens on the witness's address until it is dropped.
pub(crate) struct SimulatedClockApiServer {
    pending_steps: PendingClockSteps,
    _subsystem: Subsystem,
}

/// The steps of the simulated clock that have been requested but not yet applied.
#[derive(Clone)]
struct PendingClockSteps(Arc<Semaphore>);

impl SimulatedClockApiServer {
    /// Starts the server on `host`, and creates its certificate in `directory`.
    pub(crate) fn start(host: &Host, directory: &Path) -> Result<Self> {
        let pending_steps = PendingClockSteps(Arc::new(Semaphore::new(0)));
        let subsystem = host.run(|| -> Result<_> {
            // This runtime is needed only for the subsystem's supervision of the thread.
            let runtime = tokio::runtime::Builder::new_current_thread().build()?;
            let (_inside, mut subsystem) = (runtime.enter(), Subsystem::default());
            let (slot, home) = (
                BackendSlot::empty(String::new),
                (
                    Clock::start(),
                    directory.to_owned(),
                    super::tandem_binary_path().into(),
                ),
            );
            WebServerHandle::default().start(pending_steps.clone(), slot, home, &mut subsystem)?;
            Ok(subsystem)
        })??;
        Ok(Self {
            pending_steps,
            _subsystem: subsystem,
        })
    }

    pub(crate) fn advance_clock(&self) {
        self.pending_steps.0.add_permits(1);
    }
}

impl WebBackend for PendingClockSteps {
    fn settings(&self) -> Option<WebSettings> {
        Some(WebSettings {
            listen: (WITNESS_ADDRESS, API_PORT).into(),
            hub: HubConfig {
                node: "hasty".to_owned(),
                ..HubConfig::default()
            },
            peer_name: None,
            allowed_origins: Vec::new(),
            extra_listen_addresses: Vec::new(),
            max_requests_per_second: 10_000,
            prometheus_enabled: false,
            offers_openid: false,
            certificates: ops::web::CertificateSettings::default(),
        })
    }

    fn settings_changes(&self) -> BoxStream<'static, ()> {
        futures::stream::pending().boxed()
    }

    fn authenticate_bearer(&self, secret: &str) -> Option<AuthenticatedClient> {
        self.client_by_credential_id(secret)
    }

    fn client_by_credential_id(&self, id: &str) -> Option<AuthenticatedClient> {
        Some(AuthenticatedClient {
            id: id.to_owned(),
            caller: Caller::administrator("anybody".to_owned()),
            expires_unix_s: None,
        })
    }

    fn login(&self, _: LoginRequest, _: IpAddr) -> BoxFuture<'_, Result<Login, LoginError>> {
        Box::pin(async { Err(LoginError::Refused("there are no users".to_owned())) })
    }

    fn start_openid_login(&self, _: String) -> BoxFuture<'_, Result<OpenIdStart, LoginError>> {
        Box::pin(async { Err(LoginError::Refused("there is no provider".to_owned())) })
    }

    fn logout(&self, _: AuthenticatedClient, _: IpAddr) -> ReplyFuture<'_, ()> {
        Box::pin(async { Err(ApiError::refused("there are no logins")) })
    }

    fn peer_liveness(&self) -> PeerLiveness {
        PeerLiveness::Unreachable
    }

    fn last_switchover_at(&self) -> Option<types::Instant> {
        None
    }

    fn send_to_peer(&self, _: Vec<u8>) -> ReplyFuture<'_, Vec<u8>> {
        Box::pin(async {
            Err(ApiError::NotRunning {
                subsystem: "router",
            })
        })
    }

    /// Returns an empty log stream that applies the requested clock steps. It is polled on the API's own thread, whose
    /// clock it advances.
    fn event_log(&self) -> BoxStream<'static, Vec<Entry>> {
        let leaps = futures::stream::unfold(self.clone(), async |leaps| {
            leaps.0.acquire().await.ok()?.forget();
            tokio::time::pause();
            tokio::time::advance(CLOCK_STEP).await;
            tokio::time::resume();
            Some((Vec::new(), leaps))
        });
        futures::stream::iter([Vec::new()]).chain(leaps).boxed()
    }

    fn prometheus_text(&self) -> String {
        String::new()
    }

    fn record_rest_call(&self, _: CompletedRestCall<'_>) {}

    fn record_websocket_recovery(&self, _: &RecoveryAttempt) {}
}
