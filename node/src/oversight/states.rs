//! Events, as the differences between one look at the node and the next. What comes and goes within a second is not among
//! them, but for a role: its epoch is another one then; and for a link, see [`super::Flaps`].

use std::collections::BTreeMap;

use alarms::{Note, Topic};

use crate::operator::Desk;

/// How each thing was at the last look.
#[derive(Debug, Default)]
pub(super) struct States(BTreeMap<String, String>);

impl States {
    pub(super) fn news(&mut self, desk: &Desk) -> Vec<Note> {
        let now = look(desk);
        let changed = now
            .iter()
            .filter(|(_, thing, state)| self.0.get(thing) != Some(state));
        let notes = changed
            .map(|(topic, thing, state)| Note::new(*topic, &format!("{thing} {state}")))
            .collect();
        self.0 = now
            .into_iter()
            .map(|(_, thing, state)| (thing, state))
            .collect();
        notes
    }
}

/// Each thing with its state: together a sentence.
fn look(desk: &Desk) -> Vec<(Topic, String, String)> {
    let record = desk.running.borrow().record.clone();
    let committed = format!(
        "revision {} by {} is in force",
        record.revision.0, record.author
    );
    let mut all = vec![(Topic::Config, "configuration".to_owned(), committed)];
    for it in desk.answer_interfaces().interfaces {
        all.push((
            Topic::System,
            format!("interface {}", it.name),
            format!("is {}", it.oper),
        ));
    }
    for group in desk.answer_redundancy_groups().groups {
        for here in group
            .nodes
            .into_iter()
            .filter(|it| it.name == desk.site.node)
        {
            let cause = here
                .last_cause
                .map(|cause| format!(": {cause}"))
                .unwrap_or_default();
            let state = format!("is {} here, epoch {}{cause}", here.state, here.epoch);
            all.push((Topic::Ha, format!("redundancy-group {}", group.name), state));
        }
    }
    let verdict = desk.verdict.borrow().judgement.verdict;
    all.push((Topic::Ha, "the verdict".to_owned(), format!("is {verdict}")));
    let routing = desk.answer_routing();
    for it in routing.protocols {
        all.push((Topic::Routing, it.name, format!("is {}", it.state)));
    }
    for it in routing.bgp_neighbors {
        // One that is not goes from Idle to Active and back all day.
        let state = if super::conditions::is_established(&it) {
            "is established"
        } else {
            "is down"
        };
        all.push((
            Topic::Routing,
            format!("BGP neighbour {}", it.address),
            state.to_owned(),
        ));
    }
    for it in routing.ospf_neighbors {
        let thing = format!(
            "OSPFv{} neighbour {} on {}",
            it.version, it.router_id, it.interface
        );
        all.push((Topic::Routing, thing, format!("is {}", it.state)));
    }
    for it in desk.answer_peers().paths {
        let thing = format!(
            "the path to peer {} at {} by {}",
            it.peer, it.destination, it.interface
        );
        all.push((Topic::Routing, thing, format!("is {}", it.status)));
    }
    all
}
