//! The record suffix of a session that is routed through an SVR peer.
//!
//! ```text
//!  flags  uuid  second path and moves  protocol  source  destination  [local  remote  [translated]]  peer name
//! ```

use core::num::NonZeroU32;

use types::peering::{PathId, RemoteRouterSessionView, WaypointPair};
use types::{FlowKey, Protocol, SvrRole, SvrSessionInfo};

use super::{RecordFlags, put_endpoint, read_endpoint};
use crate::cluster::bytes::{Reader, put_text, put_varint};
use crate::cluster::names::NameInterner;

const IS_RESPONDER: u16 = 1;
const HAS_PEER_SESSION_VIEW: u16 = 1 << 1;
const HAS_TRANSLATED_ENDPOINT: u16 = 1 << 2;
/// The flag that marks the first encoded endpoint as IPv6. The higher bits do the same for the following endpoints.
const FIRST_ENDPOINT_V6: u16 = 1 << 3;

pub(super) fn write_svr_session_info(peering: &SvrSessionInfo, out: &mut Vec<u8>) {
    let FlowKey { src, dst, protocol } = peering.context;
    let translated = peering.remote.and_then(|far| far.translated);
    let remote = peering.remote.iter();
    let view = remote.flat_map(|far| [far.view.own, far.view.peer]);
    let endpoints = [src, dst].into_iter().chain(view).chain(translated);
    let families = endpoints.clone().zip(0..);
    let families = families.map(|(it, index)| (FIRST_ENDPOINT_V6 << index, it.ip.is_ipv6()));
    let flags = [
        (IS_RESPONDER, peering.end == SvrRole::Responder),
        (HAS_PEER_SESSION_VIEW, peering.remote.is_some()),
        (HAS_TRANSLATED_ENDPOINT, translated.is_some()),
    ];
    let all = flags.into_iter().chain(families);
    let set = all.filter(|(_, holds)| *holds);
    let [flags, _] = set.fold(0_u16, |bits, (flag, _)| bits | flag).to_le_bytes();
    out.push(flags);
    out.extend(peering.uuid.to_be_bytes());
    // Pack both into one varint, so that a session without a second path needs no extra bytes.
    let second = peering.duplicate_path.map_or(0, |it| it.0.get());
    put_varint(out, u64::from(second) << 32 | u64::from(peering.moves));
    out.push(protocol.0);
    for endpoint in endpoints {
        put_endpoint(out, endpoint);
    }
    put_text(out, peering.peer.as_str());
}

pub(super) fn read_svr_session_info(
    reader: &mut Reader<'_>,
    names: &mut NameInterner,
) -> Option<SvrSessionInfo> {
    let flags = RecordFlags(reader.read_u8()?.into());
    let uuid = u128::from_be_bytes(reader.read_array()?);
    let both = reader.read_varint()?;
    let moves = u32::try_from(both & u64::from(u32::MAX)).ok()?;
    let duplicate_path = NonZeroU32::new(u32::try_from(both >> 32).ok()?).map(PathId);
    let protocol = Protocol(reader.read_u8()?);
    let mut at = |index: u16| read_endpoint(reader, flags.has(FIRST_ENDPOINT_V6 << index));
    let (src, dst) = (at(0)?, at(1)?);
    let remote = flags.read_if_set(HAS_PEER_SESSION_VIEW, || {
        Some(RemoteRouterSessionView {
            view: WaypointPair {
                own: at(2)?,
                peer: at(3)?,
            },
            translated: flags.read_if_set(HAS_TRANSLATED_ENDPOINT, || at(4))?,
        })
    })?;
    Some(SvrSessionInfo {
        end: if flags.has(IS_RESPONDER) {
            SvrRole::Responder
        } else {
            SvrRole::Initiator
        },
        peer: names.intern(reader.read_text()?),
        uuid,
        context: FlowKey { src, dst, protocol },
        moves,
        remote,
        duplicate_path,
        encrypted: false,
    })
}
