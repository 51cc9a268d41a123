//! Measures how long a busy session is interrupted when its SVR path loses its carrier.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Result, anyhow};
use serde_json::json;

use super::chain::UDP_PORT_PREFERRING_SECOND_PATH;
use crate::fast_path::{BenchContext, final_received_count};
use crate::report::BenchCase;

/// The number of idle sessions on the path.
const IDLE_SESSIONS: u32 = 1_024;
/// The number of packets of the busy session, one a millisecond. The link is cut after a third of them.
const PACKETS: u32 = 1_500;
const MAX_OUTAGE_MS: u32 = 100;

impl BenchContext<'_> {
    /// Counts the packets that a session loses, at one a millisecond. BFD alone would need 0.3 s.
    pub(super) fn measure_carrier_loss(&self) -> Result<BenchCase> {
        let loaded = self.open_sessions_on_first_path(IDLE_SESSIONS)?;
        let chain = &loaded.chain;
        let socket = chain.generator.run(|| UdpSocket::bind("0.0.0.0:0"))??;
        let target = (&socket, UDP_PORT_PREFERRING_SECOND_PATH + 1);
        let before = final_received_count(&loaded.recirculator)?;
        let sent = std::thread::scope(|scope| {
            let probing = scope.spawn(|| self.send_probes(target, |sent| sent == PACKETS));
            std::thread::sleep(Duration::from_millis((PACKETS / 3).into()));
            chain.first_link.cut(&chain.hub.host)?;
            probing
                .join()
                .map_err(|_| anyhow!("the probe thread exited"))?
        })?;
        let received = final_received_count(&loaded.recirculator)? - before;
        let lost = sent.saturating_sub(u32::try_from(received)?);
        let moved = chain.hub.metric("metadata", "moved")?;
        let bar = format!(
            "a busy session is interrupted for {lost} ms (target {MAX_OUTAGE_MS}), and {moved} sessions have moved"
        );
        let pass = lost < MAX_OUTAGE_MS && moved > f64::from(IDLE_SESSIONS);
        let details = json!({ "sent": sent, "lost": lost, "moved_at_the_hub": moved });
        Ok(BenchCase::new("a path loses its carrier", f64::from(lost))
            .target(bar, pass)
            .details(details))
    }
}
