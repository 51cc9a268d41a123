//! `show vrrp`.

use std::net::IpAddr;
use std::time::Duration;

use ::vrrp::frame::Invalid;
use ::vrrp::{Family, MemberStatus, Priority};
use context::format::{micros, millis};
use ops::ApiError;
use proto::ops::{InvalidAdverts, ShowVrrpRequest, VirtualRouter, VrrpReply};
use types::MacAddr;

use super::{NodeView, Query};

impl Query for ShowVrrpRequest {
    async fn answer(self, ctx: &NodeView) -> Result<VrrpReply, ApiError> {
        Ok(answer_vrrp(ctx))
    }
}

pub(crate) fn answer_vrrp(ctx: &NodeView) -> VrrpReply {
    let status = ctx.roles.statuses();
    let routers = status.iter().flat_map(|status| {
        let members = status.members.iter();
        members.map(|member| virtual_router_row(ctx, status.priority, member))
    });
    VrrpReply {
        virtual_routers: routers.collect(),
        ..VrrpReply::default()
    }
}

fn virtual_router_row(ctx: &NodeView, configured: u8, member: &MemberStatus) -> VirtualRouter {
    let invalid = member.invalid_frames.iter().map(invalid_adverts_row);
    VirtualRouter {
        interface: ctx.interface_name(member.giid),
        vrid: u32::from(member.vrid.get()),
        family: member.family.to_string().to_lowercase(),
        state: member.state.to_string(),
        priority_configured: u32::from(configured),
        priority_effective: u32::from(member.priority),
        interval_ms: u32::try_from(millis(member.interval.duration())).unwrap_or(u32::MAX),
        active_router: member.active_router.map(|address| address.to_string()),
        transitions: member.became_active_count,
        last_change_unix_ms: member.state_changed_at.map(|at| ctx.unix_ms(at)),
        adverts_sent: member.adverts_sent,
        adverts_received: member.adverts_received,
        adverts_invalid: member.invalid_frames.iter().map(|(_, count)| count).sum(),
        garps_sent: member.announcements_sent,
        device: member.device.clone(),
        link_up: member.link_up,
        mac: virtual_mac(member).to_string(),
        addresses: member.addresses.iter().map(IpAddr::to_string).collect(),
        source: member.source.to_string(),
        down_interval_us: micros(active_down_interval(member)),
        heard_ms: member.last_advert_at.map(|at| millis(ctx.clock.now() - at)),
        resignations_received: member.priority_zero_received,
        send_errors: member.send_errors,
        invalid: invalid.collect(),
        other_addresses: member.address_list_mismatches,
        pseudo_header_checksums: member.pseudo_header_checksum_adverts,
    }
}

pub(crate) const fn virtual_mac(member: &MemberStatus) -> MacAddr {
    match member.family {
        Family::V4 => MacAddr::vrrp_v4(member.vrid),
        Family::V6 => MacAddr::vrrp_v6(member.vrid),
    }
}

/// `Active_Down_Interval` of RFC 9568 §6.1.
fn active_down_interval(member: &MemberStatus) -> Duration {
    let priority = Priority::from_advert(member.priority);
    member.interval.active_down_interval(priority)
}

fn invalid_adverts_row((reason, count): &(Invalid, u64)) -> InvalidAdverts {
    InvalidAdverts {
        reason: reason.as_str().to_owned(),
        count: *count,
    }
}
