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
use ops::web::{Served, Settings, Web, WebPort};
use ops::{Answer, ApiError, NodeSlot};
use recovery::{Attempt, Entry, Peer, Site};
use runtime::{Clock, Subsystem};
use tokio::sync::Semaphore;
use types::access::{Caller, Holder};

/// Less than a client may be silent for.
const LEAP: Duration = Duration::from_secs(30);

/// It serves at the witness's address until it is dropped.
pub(crate) struct FastClockServer {
    leaps: Leaps,
    _subsystem: Subsystem,
}

/// Those that are ordered, and not made yet.
#[derive(Clone)]
struct Leaps(Arc<Semaphore>);

impl FastClockServer {
    /// Its certificate is made in `directory`.
    pub(crate) fn start(host: &Host, directory: &Path) -> Result<Self> {
        let leaps = Leaps(Arc::new(Semaphore::new(0)));
        let subsystem = host.run(|| -> Result<_> {
            // Only for the subsystem's watch on the thread.
            let runtime = tokio::runtime::Builder::new_current_thread().build()?;
            let (_inside, mut subsystem) = (runtime.enter(), Subsystem::default());
            let (place, home) = (
                NodeSlot::empty(String::new),
                (Clock::start(), directory.to_owned()),
            );
            Web::default().start(leaps.clone(), place, home, &mut subsystem)?;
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

impl WebPort for Leaps {
    fn settings(&self) -> Option<Settings> {
        Some(Settings {
            listen: (WITNESS, PORT).into(),
            site: Site {
                node: "hasty".to_owned(),
                ..Site::default()
            },
            peer: None,
            origins: Vec::new(),
            also_listen: Vec::new(),
            requests_per_second: 1,
            prometheus: false,
        })
    }

    fn bearer(&self, secret: &str) -> Option<Holder> {
        self.holder(secret)
    }

    fn holder(&self, id: &str) -> Option<Holder> {
        Some(Holder {
            id: id.to_owned(),
            caller: Caller::administrator("anybody".to_owned()),
            until_unix_s: None,
        })
    }

    fn login(&self, _: String, _: String, _: IpAddr) -> Answer<'_, String> {
        Box::pin(async { Err(ApiError::NotRunning { part: "router" }) })
    }

    fn peer(&self) -> Peer {
        Peer::Silent
    }

    fn given_way(&self) -> Option<types::Instant> {
        None
    }

    fn post(&self, _: Vec<u8>) -> Answer<'_, Vec<u8>> {
        Box::pin(async { Err(ApiError::NotRunning { part: "router" }) })
    }

    /// It is waited for on the API's own thread, whose clock this is.
    fn log(&self) -> BoxStream<'static, Vec<Entry>> {
        let leaps = futures::stream::unfold(self.clone(), async |leaps| {
            leaps.0.acquire().await.ok()?.forget();
            tokio::time::pause();
            tokio::time::advance(LEAP).await;
            tokio::time::resume();
            Some((Vec::new(), leaps))
        });
        futures::stream::iter([Vec::new()]).chain(leaps).boxed()
    }

    fn exposition(&self) -> String {
        String::new()
    }

    fn served(&self, _: Served<'_>) {}

    fn recovered(&self, _: &Attempt) {}
}
