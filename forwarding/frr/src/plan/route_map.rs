//! Translates policies into route-maps and the lists that they match.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use config::valid::{Bgp, BgpNeighbor, BgpPathAttributes, Permission, PolicyStatement};

use super::{PlanInputs, Stanza, ip_keyword};

pub(super) const LOCAL_ORIGIN_AS_PATH_LIST: &str = "own";

/// An FRR route-map, generated from the policy of one BGP neighbour or route source.
pub(super) struct RouteMap<'a> {
    /// The BGP neighbour's address. For other route-maps, the unspecified address of their family.
    neighbor: IpAddr,
    local_as: u32,
    policy: Option<&'a [PolicyStatement]>,
    /// The match clause that applies if there is no policy.
    default_match: Option<String>,
    /// BGP attributes that depend on whether the node is active or standby. They override or add to the policy's.
    role_attributes: BgpPathAttributes,
    next_hop: Option<IpAddr>,
}

impl<'a> RouteMap<'a> {
    pub(super) fn for_redistribute_or_install(
        policy: Option<&'a [PolicyStatement]>,
        is_v6: bool,
        local_as: u32,
    ) -> Self {
        Self {
            neighbor: if is_v6 {
                Ipv6Addr::UNSPECIFIED.into()
            } else {
                Ipv4Addr::UNSPECIFIED.into()
            },
            local_as,
            policy,
            default_match: None,
            role_attributes: BgpPathAttributes::default(),
            next_hop: None,
        }
    }

    /// Appends the route-map's definition to `text`, and returns its name.
    pub(super) fn append_definition(&self, purpose: &str, text: &mut Vec<Stanza>) -> String {
        let name = self.name(purpose);
        text.extend(self.stanzas(&name).into_iter().map(Stanza::removed_last));
        name
    }

    pub(super) fn inbound(bgp: &Bgp, neighbor: &'a BgpNeighbor) -> Self {
        Self {
            neighbor: neighbor.address,
            ..Self::for_redistribute_or_install(
                neighbor.import_policy.as_deref(),
                false,
                bgp.local_as,
            )
        }
    }

    pub(super) fn outbound(inputs: PlanInputs<'_>, bgp: &Bgp, neighbor: &'a BgpNeighbor) -> Self {
        let punt_interface = inputs.interface_towards(neighbor.address).into_iter();
        let mut next_hops =
            punt_interface.flat_map(|punt_interface| &punt_interface.advertised_next_hops);
        let next_hop = next_hops.find(|it| it.contains(&neighbor.address));
        Self {
            policy: neighbor.export_policy.as_deref(),
            default_match: Some(format!("match as-path {LOCAL_ORIGIN_AS_PATH_LIST}")),
            role_attributes: if inputs.is_standby {
                bgp.standby_path_attributes
            } else {
                BgpPathAttributes::default()
            },
            next_hop: next_hop.map(ipnet::IpNet::addr),
            ..Self::inbound(bgp, neighbor)
        }
    }

    /// The route-map's name, which includes a hash of its content. A route-map is therefore never edited: a neighbour
    /// switches to a complete new one, and no route passes a partial one.
    fn name(&self, purpose: &str) -> String {
        let content = BuildHasherDefault::<DefaultHasher>::default().hash_one(self.stanzas(""));
        format!("{purpose}-{}-{:08x}", self.neighbor, content >> 32)
    }

    fn stanzas(&self, name: &str) -> Vec<Stanza> {
        let Some(policy) = self.policy else {
            let (head, clause) = (format!("{name} permit 1"), self.default_match.clone());
            return vec![self.route_map_entry_stanza(&head, clause, BgpPathAttributes::default())];
        };
        let stanzas_of = |it| self.statement_stanzas(name, it);
        let mut text: Vec<_> = policy.iter().flat_map(stanzas_of).collect();
        // The final deny entry makes the route-map exist even if no statement applies to this family.
        text.push(Stanza::block(format!("route-map {name} deny 65535"), []));
        text
    }

    fn statement_stanzas(&self, name: &str, statement: &PolicyStatement) -> Vec<Stanza> {
        let ip = ip_keyword(self.neighbor);
        let list = format!("{name}-{}", statement.sequence);
        let prefixes = statement.prefixes_with_lengths.iter();
        let prefixes =
            prefixes.filter(|(prefix, _)| prefix.addr().is_ipv6() == self.neighbor.is_ipv6());
        let entries = prefixes.zip(1_u32..).map(|((prefix, lengths), number)| {
            let bound = |word, length: u8| {
                Some(length)
                    .filter(|it| *it > prefix.prefix_len())
                    .map_or_default(|it| format!(" {word} {it}"))
            };
            let (from, up_to) = (bound("ge", *lengths.start()), bound("le", *lengths.end()));
            Stanza::line(format!(
                "{ip} prefix-list {list} seq {number} permit {prefix}{from}{up_to}"
            ))
        });
        let mut text: Vec<_> = entries.collect();
        if text.is_empty() && !statement.prefixes_with_lengths.is_empty() {
            return text;
        }
        let condition =
            (!text.is_empty()).then(|| format!("match {ip} address prefix-list {list}"));
        let mut clauses = Vec::from_iter(condition);
        let communities = &statement.matched_communities;
        for (kind, command, values) in [
            ("community", "community-list standard", communities),
            ("as-path", "as-path access-list", &statement.as_path_regexes),
        ] {
            text.extend(values.iter().zip(1_u32..).map(|(value, number)| {
                Stanza::line(format!("bgp {command} {list} seq {number} permit {value}"))
            }));
            clauses.extend((!values.is_empty()).then(|| format!("match {kind} {list}")));
        }
        if !statement.added_communities.is_empty() {
            let added = statement.added_communities.join(" ");
            clauses.push(format!("set community {added} additive"));
        }
        clauses.extend(statement.weight.map(|it| format!("set weight {it}")));
        if !statement.removed_systems.is_empty() {
            let removed: Vec<_> = statement
                .removed_systems
                .iter()
                .map(u32::to_string)
                .collect();
            clauses.push(format!("set as-path exclude {}", removed.join(" ")));
        }
        let head = match statement.permission {
            Permission::Allow => format!("{name} permit {}", statement.sequence),
            Permission::Deny => format!("{name} deny {}", statement.sequence),
        };
        text.push(self.route_map_entry_stanza(&head, clauses, statement.set_attributes));
        text
    }

    fn route_map_entry_stanza(
        &self,
        head: &str,
        clauses: impl IntoIterator<Item = String>,
        set: BgpPathAttributes,
    ) -> Stanza {
        let role = self.role_attributes;
        let preference = role.local_preference.or(set.local_preference);
        let prepended = format!(" {}", self.local_as)
            .repeat((set.as_path_prepend_count + role.as_path_prepend_count).into());
        let inner = [
            preference.map(|value| format!("set local-preference {value}")),
            role.med.or(set.med).map(|med| format!("set metric {med}")),
            (!prepended.is_empty()).then(|| format!("set as-path prepend{prepended}")),
            self.next_hop.map(|next_hop| match next_hop {
                IpAddr::V4(ip) => format!("set ip next-hop {ip}"),
                IpAddr::V6(ip) => format!("set ipv6 next-hop global {ip}"),
            }),
        ];
        let inner = clauses.into_iter().chain(inner.into_iter().flatten());
        Stanza::block(format!("route-map {head}"), inner.map(Stanza::line))
    }
}
