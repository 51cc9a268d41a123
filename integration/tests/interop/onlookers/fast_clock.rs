//! The HTTPS API on a simulated clock, for sessions that last a day.
//!
//! A whole node needs the kernel's clock, so this server has no router and an empty log.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use integration::api::PORT;
use lab::host::Host;
use lab::topology::pair_witness::WITNESS;
use ops::web::{CompletedCall, Settings, Web, WebPort};
use ops::{ApiError, NodeSlot, ReplyFuture};
use recovery::{Entry, HubConfig, PeerLiveness, RecoveryAttempt};
use runtime::{Clock, Subsystem};
use tokio::sync::Semaphore;
use types::access::{AuthenticatedClient, Caller};

/// How far one leap advances the simulated clock; less than a client's idle timeout.
const LEAP_DURATION: Duration = Duration::from_secs(30);

/// An API server with a simulated clock, which listens on the witness's address until it is dropped.
pub(crate) struct FastClockServer {
    leaps: PendingLeaps,
    _subsystem: Subsystem,
}

/// The clock leaps that have been requested but not yet applied.
#[derive(Clone)]
struct PendingLeaps(Arc<Semaphore>);

impl FastClockServer {
    /// Starts the server on `host`, and creates its certificate in `directory`.
    pub(crate) fn start(host: &Host, directory: &Path) -> Result<Self> {
        let leaps = PendingLeaps(Arc::new(Semaphore::new(0)));
        let subsystem = host.run(|| -> Result<_> {
            // This runtime is needed only for the subsystem's supervision of the thread.
            let runtime = tokio::runtime::Builder::new_current_thread().build()?;
            let (_inside, mut subsystem) = (runtime.enter(), Subsystem::default());
            let (slot, home) = (
                NodeSlot::empty(String::new),
                (Clock::start(), directory.to_owned()),
            );
            Web::default().start(leaps.clone(), slot, home, &mut subsystem)?;
            Ok(subsystem)
        })??;
        Ok(Self {
            leaps,
            _subsystem: subsystem,
        })
    }

    pub(crate) fn leap(&self) {
        self.leaps.0.add_permits(1);
    }
}

impl WebPort for PendingLeaps {
    fn settings(&self) -> Option<Settings> {
        Some(Settings {
            listen: (WITNESS, PORT).into(),
            hub: HubConfig {
                node: "hasty".to_owned(),
                ..HubConfig::default()
            },
            peer: None,
            origins: Vec::new(),
            also_listen: Vec::new(),
            requests_per_second: 1,
            prometheus: false,
        })
    }

    fn settings_changes(&self) -> BoxStream<'static, ()> {
        futures::stream::pending().boxed()
    }

    fn bearer(&self, secret: &str) -> Option<AuthenticatedClient> {
        self.holder(secret)
    }

    fn holder(&self, id: &str) -> Option<AuthenticatedClient> {
        Some(AuthenticatedClient {
            id: id.to_owned(),
            caller: Caller::administrator("anybody".to_owned()),
            until_unix_s: None,
        })
    }

    fn login(&self, _: String, _: String, _: IpAddr) -> ReplyFuture<'_, String> {
        Box::pin(async { Err(ApiError::NotRunning { part: "router" }) })
    }

    fn peer(&self) -> PeerLiveness {
        PeerLiveness::Unreachable
    }

    fn switched_over_at(&self) -> Option<types::Instant> {
        None
    }

    fn send_to_peer(&self, _: Vec<u8>) -> ReplyFuture<'_, Vec<u8>> {
        Box::pin(async { Err(ApiError::NotRunning { part: "router" }) })
    }

    /// Applies the requested leaps. This stream is polled on the API's own thread, whose clock it advances.
    fn log(&self) -> BoxStream<'static, Vec<Entry>> {
        let leaps = futures::stream::unfold(self.clone(), async |leaps| {
            leaps.0.acquire().await.ok()?.forget();
            tokio::time::pause();
            tokio::time::advance(LEAP_DURATION).await;
            tokio::time::resume();
            Some((Vec::new(), leaps))
        });
        futures::stream::iter([Vec::new()]).chain(leaps).boxed()
    }

    fn exposition(&self) -> String {
        String::new()
    }

    fn record_call(&self, _: CompletedCall<'_>) {}

    fn record_recovery(&self, _: &RecoveryAttempt) {}
}
