//! Starts an OSPF daemon in graceful restart mode if its neighbours still have adjacencies with this router.
//!
//! The node sends the Grace-LSAs itself, and then writes the file that FRR leaves before a planned restart. This needs
//! nothing from the previous daemon, which may have run on a failed node.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use runtime::Clock;
use runtime::daemon::Namespace;
use tokio::task::JoinSet;
use types::{Giid, Instant};

use crate::daemon::Daemon;
use crate::grace::Announcer;
use crate::namespace::{SOCKET_DIR, STATE_DIR};
use crate::plan::RestartLink;

/// An interface, and the address that OSPF uses on it.
type Source = (Giid, IpAddr);

/// The preparation of one start of a daemon. The default is a normal start.
#[derive(Default)]
pub(crate) struct Restart {
    announcements: JoinSet<(Source, bool)>,
    /// The links that have or may yet have a helper, and the end of their grace period.
    links: BTreeMap<Source, Instant>,
    period_s: u16,
    began_unix_s: u64,
    is_used: bool,
}

impl Restart {
    /// Starts sending Grace-LSAs.
    pub(crate) async fn announce(
        namespace: &Namespace,
        links: &[RestartLink],
        clock: Clock,
    ) -> Self {
        let mut restart = Self {
            began_unix_s: clock.unix_millis() / 1000,
            ..Self::default()
        };
        for link in links.iter().cloned() {
            let source = (link.interface.giid, link.source);
            restart.period_s = link.period_s;
            match namespace.run(move || Announcer::open(link)).await {
                Ok(announcer) => {
                    let end = clock.now() + Duration::from_secs(restart.period_s.into());
                    restart.links.insert(source, end);
                    let announce = async move { (source, announcer.run(clock).await) };
                    restart.announcements.spawn(announce);
                }
                Err(error) => {
                    tracing::warn!(%error, giid = %source.0, "cannot announce the OSPF restart");
                }
            }
        }
        restart
    }

    /// Whether a daemon was started with it.
    pub(crate) const fn is_used(&self) -> bool {
        self.is_used
    }

    /// The links on which the daemon must hear a neighbour before it sends a Hello.
    pub(crate) fn links(&self, now: Instant) -> impl Iterator<Item = Source> {
        let current = self.links.iter().filter(move |(_, until)| now < **until);
        current.map(|(source, _)| *source)
    }

    /// Writes the daemon's state file once all announcements have ended. Returns whether the daemon may start.
    pub(crate) async fn finish(&mut self, namespace: &Namespace, daemon: Daemon) -> bool {
        while let Some(result) = self.announcements.try_join_next() {
            if let Ok((source, false)) = result {
                self.links.remove(&source);
            }
        }
        if !self.announcements.is_empty() {
            return false;
        }
        let state = (!self.links.is_empty()).then(|| {
            let end = self.began_unix_s + u64::from(self.period_s);
            serde_json::json!({"instances": {"default": {"gracePeriod": self.period_s, "timestamp": end}}}).to_string()
        });
        if state.is_some() {
            tracing::info!(links = self.links.len(), "{daemon} restarts gracefully");
        } else if self.period_s > 0 {
            tracing::info!(
                "no neighbour acknowledged a graceful restart; {daemon} starts normally"
            );
        }
        if let Err(error) = namespace.run(move || write_state(daemon, state)).await {
            tracing::warn!(%error, "cannot write the restart state of {daemon}");
        }
        self.is_used = true;
        true
    }
}

fn write_state(daemon: Daemon, state: Option<String>) -> io::Result<()> {
    // FRR 10 reads the older file only if its own is missing.
    let path = format!("{SOCKET_DIR}/{daemon}-gr.json");
    for old in [&path, &format!("{STATE_DIR}/{daemon}.json")] {
        let _may_be_absent = std::fs::remove_file(old);
    }
    let Some(state) = state else { return Ok(()) };
    let mut file = File::create_new(path)?;
    // The daemon rewrites the file. Only its user can enter the directory.
    file.set_permissions(PermissionsExt::from_mode(0o666))?;
    file.write_all(state.as_bytes())
}
