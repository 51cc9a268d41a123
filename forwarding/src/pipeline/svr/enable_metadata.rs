//! Sends and handles "enable metadata" requests. The requester has a packet but no session, so the
//! request names only the flow.

use session::table::{Session, Slot};
use svr::dialogue::{Event, Say};
use svr::waypoint::Wayport;
use types::{FlowKey, Peering, Protocol};
use wire::svr::{Attributes, Control, Header, View};

use super::message::VerifiedMetadata;
use super::send::Channel;
use crate::peers::{Count, KnownPath};
use crate::pipeline::{Packet, Pipeline};
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// Tells a peer that the session of its packet is not known here.
    pub(super) fn ask_for_metadata(
        &mut self,
        packet: &Packet<'_>,
        key: &FlowKey,
        path: &KnownPath,
    ) {
        let (now, svr) = (self.env.now, &mut self.state.svr);
        let by = Channel::back(packet.ingress, &packet.ip);
        let Some(by) = by.filter(|_| svr.may_ask(&path.plan.peer, key, now)) else {
            return;
        };
        let header = Header {
            control: Some(Control::EnableMetadata),
            wayport: Wayport::of_arriving(key).map(Wayport::get),
            numbers: (key.protocol == Protocol::TCP).then_some(by.numbers),
            ..Header::default()
        };
        let attributes = Attributes {
            my_view: Some(View::of(key)),
            ..Attributes::default()
        };
        svr.payload.clear();
        let sealed = svr.seal((self.env, path), (header, &attributes), &[]);
        if sealed.is_ok() && self.send_signed(&by) {
            path.tally.count(Count::SentEnable);
        }
    }

    /// Whether a word is such a request, and not about this session's flow. Many sessions share a wayport, and anybody can
    /// have a request signed, by a packet in our name.
    pub(super) fn asks_about_another(
        &self,
        slot: Slot,
        word: &VerifiedMetadata<'_>,
        event: Event,
    ) -> bool {
        let is_meant = |(_, it): (&Session, &Peering)| {
            let is_tcp = it.transport() == Protocol::TCP;
            it.far
                .is_none_or(|far| Some(far.view) == word.attributes.my_view)
                && word.header.numbers.is_some() == is_tcp
        };
        (event, word.attributes.uuid) == (Event::Enable, None)
            && !self.peered(slot).is_some_and(is_meant)
    }

    /// That flow may be this session's all the same: a NAT has given it another port, or the other node has moved it and the peer
    /// has not heard yet. So the peer is told the context, and nothing is believed.
    pub(super) fn reopen(&mut self, packet: &Packet<'_>, word: &VerifiedMetadata<'_>, slot: Slot) {
        let may_be = |(session, it): (&Session, &Peering)| {
            it.peer == word.path.plan.peer
                && session
                    .peered()
                    .is_some_and(|it| it.dialogue.would_be_news(word.stamp()))
        };
        if self.peers().recovers()
            && self.peered(slot).is_some_and(may_be)
            && let Some(by) = Channel::back(packet.ingress, &packet.ip)
            && self
                .state
                .svr
                .may_ask(&word.path.plan.peer, &word.key, self.env.now)
        {
            self.say((slot, word.path), Say::Context, &by);
        }
    }
}
