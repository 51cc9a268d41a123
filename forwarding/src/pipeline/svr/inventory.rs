//! Lists this node's sessions for their peers after a takeover.

use session::table::Slot;
use types::Name;
use types::peering::MIN_WAYPOINT_PORTS;
use wire::svr::{Attributes, Capabilities, ControlType, Header};

use crate::peers::inventory::short_session_id;
use crate::pipeline::Pipeline;
use crate::state::outbox::Outbox;

/// The number of bytes of session IDs at which a list is sent to the peer in one packet.
const MAX_LIST_BYTES: usize = 960;
/// The lowest responder port in the header of a session list. The port encodes the hash bucket of the listed sessions.
const FIRST_SESSION_LIST_PORT: u16 = 16_384;

impl<O: Outbox> Pipeline<'_, O> {
    /// Adds the session in `slot` to the list of sessions for its peer, if one is being collected after a takeover.
    pub(super) fn add_to_inventory(&mut self, slot: Slot) -> Option<()> {
        let session = self.state.table.get(slot)?;
        let peering = &session.svr_state()?.peering;
        let lists = self.state.svr.inventory.outgoing.get_mut(&peering.peer)?;
        let port = FIRST_SESSION_LIST_PORT
            + session.waypoints(peering.end).responder_port(peering.end) % MIN_WAYPOINT_PORTS;
        let list = lists.entry(port).or_default();
        list.extend(short_session_id(peering.uuid).to_be_bytes());
        if list.len() >= MAX_LIST_BYTES {
            let (peer, list) = (peering.peer.clone(), lists.remove(&port)?);
            self.send_session_list(&peer, port, &list)?;
        }
        Some(())
    }

    /// Sends the unsent session lists to their peers at the end of a scan of the session table.
    pub(crate) fn finish_inventory(&mut self) {
        for (peer, lists) in std::mem::take(&mut self.state.svr.inventory.outgoing) {
            for (port, list) in lists {
                self.send_session_list(&peer, port, &list);
            }
        }
        self.state.svr.inventory.expire(self.env.now);
    }

    fn send_session_list(&mut self, peer: &Name, port: u16, list: &[u8]) -> Option<()> {
        let mut paths = self.peers().usable_paths(peer.as_str());
        let path = paths.find(|it| it.state.capabilities.has(Capabilities::SESSION_LIST))?;
        let route = self.out_of_band_route(path)?;
        let header = Header {
            control: Some(ControlType::SESSION_LIST),
            responder_port: Some(port),
            ..Header::default()
        };
        let svr = &mut self.state.svr;
        svr.payload_buffer.clear();
        svr.append_signed((self.env, path), (header, &Attributes::default()), list)
            .ok()?;
        self.send_signed(&route).then_some(())
    }
}
