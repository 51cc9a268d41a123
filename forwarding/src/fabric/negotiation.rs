//! Decides which node uses which link. Each node decides locally from the terms that both
//! advertise.

use std::time::Duration;

use types::Part;

/// For so long a node believes what the other one said: a few of its looks.
pub(crate) const HOLDS: Duration = Duration::from_millis(300);

/// How a node uses the link of a shared interface.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[repr(u8)]
pub(crate) enum Use {
    /// As its own, or not at all.
    #[default]
    Own,
    /// It has none, and uses the other node's.
    Borrowed,
    /// The other node uses it.
    Lent,
    /// It has the role there, and the other node, which forwards for another group, sends by it as well.
    Shared,
}

impl Use {
    /// Whether the other node's frames leave by it.
    pub(crate) const fn is_offered(self) -> bool {
        matches!(self, Self::Lent | Self::Shared)
    }
}

/// What a node has to do with the router's redundancy groups as a whole.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Others {
    /// There is only one.
    None,
    /// There are several, and it has the role of none.
    Elsewhere,
    /// It has the role of some: their sessions may leave by any interface.
    Here,
}

/// A node's own link.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Link {
    Up,
    /// It has a carrier, and the node that has the role there is not heard by it.
    Deaf,
    Down,
}

/// What a node knows about one of its shared interfaces.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) part: Part,
    pub(crate) others: Others,
    pub(crate) link: Link,
    /// The other node forwards, and has no link there.
    pub(crate) is_wanted: bool,
    /// The other node lends its own.
    pub(crate) is_offered: bool,
}

impl Facts {
    /// Whether the other node's link is needed.
    pub(crate) fn wants(self) -> bool {
        let is_guest = !self.part.has_role() && self.others == Others::Here;
        match self.link {
            Link::Up => false,
            // Hosts that reach the virtual router are where the other node's link leads.
            Link::Deaf => is_guest,
            Link::Down => is_guest || self.part.has_role(),
        }
    }

    pub(crate) fn decide(self) -> Use {
        let is_asked = self.link != Link::Down && self.is_wanted;
        match self.part {
            Part::Standby if is_asked => Use::Lent,
            Part::Active(_) if is_asked && self.others != Others::None => Use::Shared,
            _ if self.wants() && self.is_offered => Use::Borrowed,
            Part::Active(_) | Part::Leaving(_) | Part::Standby => Use::Own,
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Epoch;

    use super::*;

    const ACTIVE: Part = Part::Active(Epoch(1));
    const LEAVING: Part = Part::Leaving(Epoch(1));

    /// Both nodes' decisions about one interface, after each has heard the other.
    fn both(others: Others, here: (Part, bool), there: (Part, bool)) -> (Use, Use) {
        let facts = |(part, has_link)| Facts {
            part,
            others,
            link: if has_link { Link::Up } else { Link::Down },
            is_wanted: false,
            is_offered: false,
        };
        let (here, there) = (facts(here), facts(there));
        let hears = |facts: Facts, other: Facts| Facts {
            is_wanted: other.wants(),
            ..facts
        };
        let (here, there) = (hears(here, there), hears(there, here));
        let decides = |facts: Facts, other: Facts| {
            Facts {
                is_offered: other.decide().is_offered(),
                ..facts
            }
            .decide()
        };
        (decides(here, there), decides(there, here))
    }

    #[test]
    fn a_link_is_lent_to_the_active_node_that_has_none_and_to_nobody_else() {
        let lent = (Use::Borrowed, Use::Lent);
        let own = (Use::Own, Use::Own);
        for (here, there, expected) in [
            ((ACTIVE, false), (Part::Standby, true), lent),
            ((ACTIVE, true), (Part::Standby, true), own),
            ((ACTIVE, false), (Part::Standby, false), own),
            ((LEAVING, false), (Part::Standby, true), own),
            ((Part::Standby, false), (Part::Standby, true), own),
            // Whoever forwards for himself needs his link.
            ((ACTIVE, false), (LEAVING, true), own),
            ((ACTIVE, false), (ACTIVE, true), own),
        ] {
            assert_eq!(
                both(Others::None, here, there),
                expected,
                "{here:?} {there:?}"
            );
        }
    }

    #[test]
    fn who_forwards_for_another_group_sends_by_the_active_nodes_link() {
        let shared = (Use::Borrowed, Use::Shared);
        for part in [Part::Standby, LEAVING] {
            assert_eq!(both(Others::Here, (part, false), (ACTIVE, true)), shared);
        }
        let idle = both(Others::Elsewhere, (Part::Standby, false), (ACTIVE, true));
        assert_eq!(idle, (Use::Own, Use::Own));
    }

    #[test]
    fn a_link_that_seems_to_lead_nowhere_is_avoided_and_still_lent() {
        let deaf = |is_wanted| Facts {
            part: Part::Standby,
            others: Others::Here,
            link: Link::Deaf,
            is_wanted,
            is_offered: true,
        };
        assert_eq!(deaf(false).decide(), Use::Borrowed);
        assert_eq!(
            deaf(true).decide(),
            Use::Lent,
            "the active node has no link there"
        );
    }
}
