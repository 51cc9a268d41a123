//! Lists this node's sessions for their peers after a takeover.

use session::table::Slot;
use types::Name;
use types::peering::MIN_WAYPOINT_PORTS;
use wire::svr::{Attributes, Capabilities, Control, Header};

use crate::peers::inventory::short_id;
use crate::pipeline::Pipeline;
use crate::state::outbox::Outbox;

/// Bytes of IDs in one packet.
const LIST_LEN: usize = 960;
/// A list names its bucket by a responder port from here on.
const FIRST_PORT: u16 = 16_384;

impl<O: Outbox> Pipeline<'_, O> {
    /// Adds a session to the inventory of its peer, if one is being taken.
    pub(super) fn list_session(&mut self, slot: Slot) -> Option<()> {
        let session = self.state.table.get(slot)?;
        let peering = &session.peered()?.peering;
        let lists = self.state.svr.inventory.outgoing.get_mut(&peering.peer)?;
        let port =
            FIRST_PORT + session.view(peering.end).responder_port(peering.end) % MIN_WAYPOINT_PORTS;
        let list = lists.entry(port).or_default();
        list.extend(short_id(peering.uuid).to_be_bytes());
        if list.len() >= LIST_LEN {
            let (peer, list) = (peering.peer.clone(), lists.remove(&port)?);
            self.send_list(&peer, port, &list)?;
        }
        Some(())
    }

    /// Sends the remaining lists at the end of a pass over the table.
    pub(crate) fn finish_inventory(&mut self) {
        for (peer, lists) in std::mem::take(&mut self.state.svr.inventory.outgoing) {
            for (port, list) in lists {
                self.send_list(&peer, port, &list);
            }
        }
        self.state.svr.inventory.expire(self.env.now);
    }

    fn send_list(&mut self, peer: &Name, port: u16, list: &[u8]) -> Option<()> {
        let mut paths = self.peers().usable(peer.as_str());
        let path = paths.find(|it| it.state.capabilities.has(Capabilities::INVENTORY))?;
        let by = self.out_of_band_route(path)?;
        let header = Header {
            control: Some(Control::INVENTORY),
            responder_port: Some(port),
            ..Header::default()
        };
        let svr = &mut self.state.svr;
        svr.payload.clear();
        svr.append_signed((self.env, path), (header, &Attributes::default()), list)
            .ok()?;
        self.send_signed(&by).then_some(())
    }
}
