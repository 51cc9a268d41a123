//! `show sessions`: the table, read in pieces, and what has gone by of those that are shown.

use std::collections::HashMap;

use forwarding::{Stopped, Volumes};
use ops::view::Selection;
use ops::{SessionFilter, Unanswered};
use proto::ops::SessionsReply;
use types::{Direction, Giid};

use super::Desk;

impl Desk {
    pub(super) async fn answer_sessions(
        &self,
        filter: SessionFilter,
    ) -> Result<SessionsReply, Unanswered> {
        let stopped = |_: Stopped| Unanswered::NotRunning { part: "data plane" };
        let mut selection = Selection::new(filter);
        let listed = self.data_plane.sessions(|record| selection.offer(record));
        listed.await.map_err(stopped)?;
        let volumes = self.data_plane.volumes(&selection.ids()).await;
        let volumes: HashMap<_, _> = volumes.map_err(stopped)?.into_iter().collect();
        let volume = |id, direction| {
            let volumes: &Volumes = volumes.get(&id)?;
            Some(match direction {
                Direction::Forward => volumes.forward,
                Direction::Reverse => volumes.reverse,
            })
        };
        let interfaces = self.data_plane.interfaces();
        let name = |giid: Giid| {
            let found = interfaces.iter().find(|interface| interface.giid == giid);
            found.map_or_else(
                || format!("giid {giid}"),
                |interface| interface.name.to_string(),
            )
        };
        let ids = selection.ids();
        let mut reply = selection.reply(self.clock.unix_millis(), name, volume);
        for (session, id) in reply.sessions.iter_mut().zip(ids) {
            let state = volumes.get(&id).and_then(|it| it.dialogue);
            if let Some((peer, state)) = session.peer.as_mut().zip(state) {
                state.as_str().clone_into(&mut peer.state);
            }
        }
        Ok(reply)
    }
}
