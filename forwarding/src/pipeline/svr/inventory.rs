//! Lists this node's sessions for their peers after a takeover.

use session::table::Slot;
use types::Name;
use types::peering::MIN_WAYPOINT_PORT_COUNT;
use wire::svr::{Attributes, Capabilities, ControlType, Header};

use super::Peering;
use crate::peers::inventory::short_session_id;
use crate::state::outbox::Outbox;

/// A list of session IDs is sent to the peer, in one packet, once it has grown to this many bytes.
const MAX_SESSION_LIST_BYTES: usize = 960;
/// The lowest responder port in the header of a session list. The port encodes the hash bucket of the listed sessions.
const SESSION_LIST_BUCKET_BASE_PORT: u16 = 16_384;

impl<O: Outbox> Peering<'_, '_, O> {
    /// Adds the session in `slot` to the list of sessions for its peer, if one is being collected after a takeover.
    pub(super) fn add_to_session_list_for_peer(&mut self, slot: Slot) -> Option<()> {
        let session = self.sessions.table.get(slot)?;
        let peering = &session.svr_state()?.peering;
        let lists = self
            .svr
            .inventory
            .unsent_session_ids
            .get_mut(&peering.peer)?;
        let port = SESSION_LIST_BUCKET_BASE_PORT
            + session
                .svr_waypoints(peering.end)
                .responder_port(peering.end)
                % MIN_WAYPOINT_PORT_COUNT;
        let list = lists.entry(port).or_default();
        list.extend(short_session_id(peering.uuid).to_be_bytes());
        if list.len() >= MAX_SESSION_LIST_BYTES {
            let (peer, list) = (peering.peer.clone(), lists.remove(&port)?);
            self.send_session_list(&peer, port, &list)?;
        }
        Some(())
    }

    /// Sends the unsent session lists to their peers at the end of a scan of the session table.
    pub(crate) fn flush_session_lists(&mut self) {
        for (peer, lists) in std::mem::take(&mut self.svr.inventory.unsent_session_ids) {
            for (port, list) in lists {
                self.send_session_list(&peer, port, &list);
            }
        }
        self.svr.inventory.expire(self.env.now);
    }

    fn send_session_list(&mut self, peer: &Name, port: u16, list: &[u8]) -> Option<()> {
        let mut paths = self.peers().usable_paths(peer.as_str());
        let path = paths.find(|it| it.state.capabilities.has(Capabilities::SESSION_INVENTORY))?;
        let route = self.out_of_band_route(path)?;
        let header = Header {
            control_type: Some(ControlType::SESSION_INVENTORY),
            responder_port: Some(port),
            ..Header::default()
        };
        let svr = &mut *self.svr;
        svr.payload_buffer.clear();
        svr.append_signed_metadata((self.env, path), (header, &Attributes::default()), list)
            .ok()?;
        self.send_signed_metadata(&route).then_some(())
    }
}
