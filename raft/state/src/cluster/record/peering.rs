//! The record suffix of a session that is routed through an SVR peer.
//!
//! ```text
//!  flags  uuid  second and moves  protocol  opener  service  [own  peer's  [translated]]  name
//! ```

use core::num::NonZeroU32;

use types::peering::{PathId, RemoteEnd, WaypointPair};
use types::{FlowKey, Peering, Protocol, SvrRole};

use super::{Flags, endpoint, put_endpoint};
use crate::cluster::bytes::{Reader, put_text, put_varint};
use crate::cluster::names::NameInterner;

const RESPONDER: u16 = 1;
const HAS_REMOTE: u16 = 1 << 1;
const HAS_TRANSLATED: u16 = 1 << 2;
/// Flag set if the first endpoint has an IPv6 address. The higher bits are for the following endpoints.
const FIRST_V6: u16 = 1 << 3;

pub(super) fn write(peering: &Peering, out: &mut Vec<u8>) {
    let FlowKey { src, dst, protocol } = peering.context;
    let translated = peering.remote.and_then(|far| far.translated);
    let remote = peering.remote.iter();
    let view = remote.flat_map(|far| [far.view.own, far.view.peer]);
    let endpoints = [src, dst].into_iter().chain(view).chain(translated);
    let families = endpoints.clone().zip(0..);
    let families = families.map(|(it, index)| (FIRST_V6 << index, it.ip.is_ipv6()));
    let flags = [
        (RESPONDER, peering.end == SvrRole::Responder),
        (HAS_REMOTE, peering.remote.is_some()),
        (HAS_TRANSLATED, translated.is_some()),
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

pub(super) fn read(reader: &mut Reader<'_>, names: &mut NameInterner) -> Option<Peering> {
    let flags = Flags(reader.byte()?.into());
    let uuid = u128::from_be_bytes(reader.array()?);
    let both = reader.varint()?;
    let moves = u32::try_from(both & u64::from(u32::MAX)).ok()?;
    let duplicate_path = NonZeroU32::new(u32::try_from(both >> 32).ok()?).map(PathId);
    let protocol = Protocol(reader.byte()?);
    let mut at = |index: u16| endpoint(reader, flags.has(FIRST_V6 << index));
    let (src, dst) = (at(0)?, at(1)?);
    let remote = flags.optional(HAS_REMOTE, || {
        Some(RemoteEnd {
            view: WaypointPair {
                own: at(2)?,
                peer: at(3)?,
            },
            translated: flags.optional(HAS_TRANSLATED, || at(4))?,
        })
    })?;
    Some(Peering {
        end: if flags.has(RESPONDER) {
            SvrRole::Responder
        } else {
            SvrRole::Initiator
        },
        peer: names.intern(reader.text()?),
        uuid,
        context: FlowKey { src, dst, protocol },
        moves,
        remote,
        duplicate_path,
        encrypted: false,
    })
}
