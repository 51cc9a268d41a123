//! `show ha links` and the HA link metrics.

use ::vrrp::LinkStatus;
use context::format::{count_to_f64, micros};
use context::stats::{bool_value, count_value, labeled_stats};
use ops::ApiError;
use proto::ops::{HaLinkDetail, HaLinksReply, ShowHaLinksRequest, Stat};
use types::stat::HaLinkMetric;

use super::{NodeView, Query};

impl Query for ShowHaLinksRequest {
    async fn answer(self, ctx: &NodeView) -> Result<HaLinksReply, ApiError> {
        let redundancy = ctx.roles.first_group_status();
        let has_peer = ctx.identity.peer().is_some();
        let links = redundancy.iter().flat_map(|status| &status.links);
        Ok(HaLinksReply {
            links: links.map(|it| link_detail_row(it, has_peer)).collect(),
            ..HaLinksReply::default()
        })
    }
}

pub(crate) fn link_stats(ctx: &NodeView) -> Vec<Stat> {
    let (redundancy, has_peer) = (
        ctx.roles.first_group_status(),
        ctx.identity.peer().is_some(),
    );
    let of = |status: &LinkStatus| {
        let shown = link_detail_row(status, has_peer);
        let bytes = forwarding::device_rx_tx_bytes_by_address(status.local.ip());
        let figures = [
            (
                HaLinkMetric::Bytes,
                bytes.map(|[rx, tx]| count_to_f64(rx + tx)),
            ),
            (HaLinkMetric::Heard, count_value(shown.heard)),
            (HaLinkMetric::Loss, Some(shown.loss_percent)),
            (HaLinkMetric::Lost, count_value(shown.lost)),
            (HaLinkMetric::Rtt, shown.rtt_us.map(count_to_f64)),
            (HaLinkMetric::Sent, count_value(shown.sent)),
            (HaLinkMetric::Up, bool_value(shown.state == "up")),
            (
                HaLinkMetric::UpTransitions,
                count_value(status.up_transitions),
            ),
        ];
        labeled_stats(&[&shown.name], figures)
    };
    let links = redundancy.iter().flat_map(|status| &status.links);
    links.flat_map(of).collect()
}

/// The state of an HA link: `up`, `one-way`, `down` or `no-peer`.
pub(crate) const fn link_state_text(link: &LinkStatus, has_peer: bool) -> &'static str {
    match (has_peer, link.up, link.is_bidirectional) {
        (false, _, _) => "no-peer",
        (true, true, true) => "up",
        (true, true, false) => "one-way",
        (true, false, _) => "down",
    }
}

fn link_detail_row(link: &LinkStatus, has_peer: bool) -> HaLinkDetail {
    HaLinkDetail {
        name: link.name.to_string(),
        local: link.local.to_string(),
        remote: link.remote.to_string(),
        state: link_state_text(link, has_peer).to_owned(),
        rtt_us: link.rtt.map(micros),
        loss_percent: if has_peer {
            link.loss_ratio * 100.0
        } else {
            0.0
        },
        sent: link.heartbeats_sent,
        send_errors: link.send_errors,
        heard: link.heartbeats_received,
        lost: link.heartbeats_lost,
        undecoded: link.rejected_datagrams,
    }
}
