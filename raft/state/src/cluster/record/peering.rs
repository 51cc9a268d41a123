//! The record suffix of a session that is routed through an SVR peer.
//!
//! ```text
//!  flags  uuid  second and moves  protocol  opener  service  [own  peer's  [translated]]  name
//! ```

use core::num::NonZeroU32;

use types::peering::{Far, PathId, View};
use types::{End, FlowKey, Peering, Protocol};

use super::{Flags, endpoint, put_endpoint};
use crate::cluster::bytes::{Reader, put_number, put_text};
use crate::cluster::names::Names;

const RESPONDER: u16 = 1;
const FAR: u16 = 1 << 1;
const TRANSLATED: u16 = 1 << 2;
/// Set for an IPv6 address in the first endpoint; the bits above it are those of the others.
const FIRST_V6: u16 = 1 << 3;

pub(super) fn write(peering: &Peering, out: &mut Vec<u8>) {
    let FlowKey { src, dst, protocol } = peering.context;
    let translated = peering.far.and_then(|far| far.translated);
    let view = peering
        .far
        .iter()
        .flat_map(|far| [far.view.own, far.view.peer]);
    let endpoints = [src, dst].into_iter().chain(view).chain(translated);
    let families = endpoints.clone().zip(0..);
    let families = families.map(|(it, place)| (FIRST_V6 << place, it.ip.is_ipv6()));
    let flags = [
        (RESPONDER, peering.end == End::Responder),
        (FAR, peering.far.is_some()),
        (TRANSLATED, translated.is_some()),
    ];
    let set = flags
        .into_iter()
        .chain(families)
        .filter(|(_, holds)| *holds);
    let [flags, _] = set.fold(0_u16, |all, (flag, _)| all | flag).to_le_bytes();
    out.push(flags);
    out.extend(peering.uuid.to_be_bytes());
    // One number, which is no longer for a session without a second path.
    let second = peering.second.map_or(0, |it| it.0.get());
    put_number(out, u64::from(second) << 32 | u64::from(peering.moves));
    out.push(protocol.0);
    for endpoint in endpoints {
        put_endpoint(out, endpoint);
    }
    put_text(out, peering.peer.as_str());
}

pub(super) fn read(reader: &mut Reader<'_>, names: &mut Names) -> Option<Peering> {
    let flags = Flags(reader.byte()?.into());
    let uuid = u128::from_be_bytes(reader.array()?);
    let both = reader.number()?;
    let moves = u32::try_from(both & u64::from(u32::MAX)).ok()?;
    let second = NonZeroU32::new(u32::try_from(both >> 32).ok()?).map(PathId);
    let protocol = Protocol(reader.byte()?);
    let mut at = |place: u16| endpoint(reader, flags.has(FIRST_V6 << place));
    let (src, dst) = (at(0)?, at(1)?);
    let far = flags.optional(FAR, || {
        Some(Far {
            view: View {
                own: at(2)?,
                peer: at(3)?,
            },
            translated: flags.optional(TRANSLATED, || at(4))?,
        })
    })?;
    Some(Peering {
        end: if flags.has(RESPONDER) {
            End::Responder
        } else {
            End::Initiator
        },
        peer: names.get(reader.text()?),
        uuid,
        context: FlowKey { src, dst, protocol },
        moves,
        far,
        second,
        encrypted: false,
    })
}
