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
use wire::ospf::AnnouncedRestart;

use crate::daemon::Daemon;
use crate::grace_lsa::GraceLsaSender;
use crate::namespace::{SOCKET_DIR, STATE_DIR};
use crate::plan::GracefulRestartLink;

/// An interface, and the address that OSPF uses on it.
type InterfaceAndAddress = (Giid, IpAddr);

/// The state of the Grace-LSA announcements that precede one graceful restart of an OSPF daemon. The default value
/// means a normal start.
#[derive(Default)]
pub(crate) struct GracefulRestart {
    announcements: JoinSet<(InterfaceAndAddress, Option<u32>)>,
    /// The links on which a neighbour has acknowledged the Grace-LSA or still may.
    links: BTreeMap<InterfaceAndAddress, AnnouncedRestart>,
    period_s: u16,
    started_unix_s: u64,
    was_daemon_started: bool,
}

impl GracefulRestart {
    /// Starts sending Grace-LSAs on `links`, in background tasks.
    pub(crate) async fn start_sending_grace_lsas(
        namespace: &Namespace,
        links: &[GracefulRestartLink],
        clock: Clock,
    ) -> Self {
        let mut restart = Self {
            started_unix_s: clock.unix_millis() / 1000,
            ..Self::default()
        };
        for link in links.iter().cloned() {
            let source = (link.interface.giid, link.source);
            restart.period_s = link.grace_period_s;
            match namespace.run(move || GraceLsaSender::open(link)).await {
                Ok(announcer) => {
                    let grace_period = AnnouncedRestart {
                        ends_at: clock.now() + Duration::from_secs(restart.period_s.into()),
                        md5_sequence: 0,
                    };
                    restart.links.insert(source, grace_period);
                    let announce =
                        async move { (source, announcer.send_and_check_acknowledged(clock).await) };
                    restart.announcements.spawn(announce);
                }
                Err(error) => {
                    tracing::warn!(%error, giid = %source.0, "cannot announce the OSPF restart");
                }
            }
        }
        restart
    }

    pub(crate) const fn was_daemon_started(&self) -> bool {
        self.was_daemon_started
    }

    /// The links in their grace period.
    pub(crate) fn links_in_grace_period(
        &self,
        now: Instant,
    ) -> impl Iterator<Item = (InterfaceAndAddress, AnnouncedRestart)> {
        let current = self.links.iter().filter(move |(_, it)| now < it.ends_at);
        current.map(|(source, it)| (*source, *it))
    }

    /// Writes the OSPF daemon's restart file once all Grace-LSA tasks have ended. Returns whether it may start.
    pub(crate) async fn finish(&mut self, namespace: &Namespace, daemon: Daemon) -> bool {
        while let Some(result) = self.announcements.try_join_next() {
            let Ok((source, acknowledged_sequence)) = result else {
                continue;
            };
            if let Some((link, sequence)) = self.links.get_mut(&source).zip(acknowledged_sequence) {
                link.md5_sequence = sequence;
            } else {
                self.links.remove(&source);
            }
        }
        if !self.announcements.is_empty() {
            return false;
        }
        let state = (!self.links.is_empty()).then(|| {
            let end = self.started_unix_s + u64::from(self.period_s);
            serde_json::json!({"instances": {"default": {"gracePeriod": self.period_s, "timestamp": end}}}).to_string()
        });
        if state.is_some() {
            tracing::info!(links = self.links.len(), "{daemon} restarts gracefully");
        } else if self.period_s > 0 {
            tracing::info!(
                "no neighbour acknowledged a graceful restart; {daemon} starts normally"
            );
        }
        let write = move || write_restart_state(daemon, state.as_deref());
        if let Err(error) = namespace.run(write).await {
            tracing::warn!(%error, "cannot write the restart state of {daemon}");
        }
        self.was_daemon_started = true;
        true
    }
}

fn write_restart_state(daemon: Daemon, state: Option<&str>) -> io::Result<()> {
    // The first file is FRR 10's, whose AppArmor profiles forbid reading the second.
    for path in [
        format!("{STATE_DIR}/{daemon}.json"),
        format!("{SOCKET_DIR}/{daemon}-gr.json"),
    ] {
        let _may_be_absent = std::fs::remove_file(&path);
        if let Some(state) = state {
            let mut file = File::create_new(path)?;
            // The daemon rewrites the file. Other users cannot reach the directory.
            file.set_permissions(PermissionsExt::from_mode(0o666))?;
            file.write_all(state.as_bytes())?;
        }
    }
    Ok(())
}
