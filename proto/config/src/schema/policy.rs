//! `authority router routing policy`: route filters and attributes.

use core::ops::RangeInclusive;

use ipnet::IpNet;
use types::ClusterVersion;

use super::ChangeImpact::Flow;
use super::authority::NAME;
use super::declare::{choice, leaf, number};
use super::{DESCRIPTION, Kind, Leaf};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::Permission;

branches! {
    /// Filters received, advertised or redistributed routes; routes that match no statement are denied.
    POLICY = list("policy") {
        NAME;
        DESCRIPTION;
        STATEMENT;
    }
}

section! {
    /// One rule of a route policy. Rules are evaluated in ascending `sequence`.
    #[non_exhaustive]
    pub struct PolicyStatement(block);

    /// The first matching statement decides.
    STATEMENT = list("statement") {
        /// Statements are evaluated in ascending order.
        SEQUENCE = number("sequence", 1, 9_999).disturbs(Flow) => sequence: u16;
        DESCRIPTION;
        /// Whether matching routes are accepted.
        ACTION = choice::<Permission>("permission").default("allow").disturbs(Flow) => permission: Permission;
        /// Matches only routes with one of these communities: AS:NUMBER, no-export, no-advertise, local-AS, blackhole
        /// or graceful-shutdown.
        MATCH_COMMUNITY = leaf("match-community", Kind::Text).repeatable().disturbs(Flow)
            => matched_communities: Vec<String>;
        /// Matches only routes whose AS path matches one of these expressions. An underscore matches the boundary of an
        /// AS number.
        MATCH_AS_PATH = leaf("match-as-path", Kind::Pattern).repeatable().disturbs(Flow)
            => as_path_regexes: Vec<String>;
        MATCH;
        SET_ATTRIBUTES;
    }

    /// Attributes that the routes get.
    SET_ATTRIBUTES = container("set") {
        PATH_ATTRIBUTES => set_attributes: BgpPathAttributes;
        /// Communities that are added to those of the route.
        ADD_COMMUNITY = leaf("community", Kind::Text).repeatable().disturbs(Flow) => added_communities: Vec<String>;
        /// The weight of received routes. On this router, the highest one wins before any other attribute.
        ROUTE_WEIGHT = number("weight", 0, 65_535).disturbs(Flow).since(ClusterVersion::V18) => weight: Option<u16>;
        /// An autonomous system that is removed from the AS path; repeat the line for several.
        REMOVED_AS = number("remove-as", 1, 4_294_967_294).repeatable().disturbs(Flow).since(ClusterVersion::V18) => removed_systems: Vec<u32>;
    }

    derived {
        /// The prefixes to match, each with the lengths of the prefixes within it that match. Empty matches all routes.
        prefixes_with_lengths: Vec<(IpNet, RangeInclusive<u8>)> = block.map_blocks(&MATCH, |it| {
            let prefix: IpNet = it.get(&PREFIX)?;
            let shortest = it.find(&MIN_PREFIX_LENGTH)?.unwrap_or(prefix.prefix_len());
            Ok((prefix, shortest..=it.find(&MAX_PREFIX_LENGTH)?.unwrap_or(shortest)))
        })?;
    }
}

branches! {
    /// The routes that the statement matches; without any match, all routes.
    MATCH = list("match") {
        /// The destination of a route.
        PREFIX = leaf("prefix", Kind::Prefix).disturbs(Flow);
        DESCRIPTION;
        /// Only the prefixes within it that have this length, or with up-to at least this length.
        MIN_PREFIX_LENGTH = number("from", 0, 128).disturbs(Flow).since(ClusterVersion::V18);
        /// And all longer prefixes within it, up to this length.
        MAX_PREFIX_LENGTH = number("up-to", 0, 128).disturbs(Flow);
    }
}

section! {
    /// BGP path attributes to set on routes (RFC 4271 §5.1).
    #[derive(Copy, Default)]
    #[non_exhaustive]
    pub struct BgpPathAttributes(block);

    /// The BGP attributes that a policy or a standby node sets.
    PATH_ATTRIBUTES = group() {
        /// Within the autonomous system the path with the higher one wins; BGP assumes 100.
        LOCAL_PREFERENCE = number("local-preference", 0, 4_294_967_295).disturbs(Flow) => local_preference: Option<u32>;
        /// Multi-exit discriminator: of the paths from one autonomous system the one with the lower value wins.
        MED = number("med", 0, 4_294_967_295).disturbs(Flow) => med: Option<u32>;
        /// Number of extra times that local-as is prepended to the AS path.
        AS_PATH_PREPEND_COUNT = number("prepend", 1, 10).disturbs(Flow);
    }

    derived {
        /// How many extra times the local AS number is prepended to `AS_PATH`.
        as_path_prepend_count: u8 = block.find(&AS_PATH_PREPEND_COUNT)?.unwrap_or_default();
    }
}

/// The statements of the policy that `leaf` names, in ascending order.
pub(super) fn referenced_policy(
    block: &Block,
    leaf: &'static Leaf,
    routing: &Block,
) -> Result<Option<Vec<PolicyStatement>>, Problem> {
    let name: Option<String> = block.find(leaf)?;
    let Some(policy) = name.and_then(|it| routing.named_entry(&POLICY, &it)) else {
        return Ok(None);
    };
    let mut statements: Vec<PolicyStatement> = policy.field(&STATEMENT)?;
    statements.sort_by_key(|it| it.sequence);
    Ok(Some(statements))
}
