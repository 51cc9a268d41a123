//! Validates the fields of diagnostic requests.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use ops::ApiError;
use types::Giid;

use crate::status::NodeView;

/// Returns `value`, or `default` if it is absent. Fails with an error about the field `what` if the result is outside
/// `range`.
pub(super) fn number_in_range<T>(
    what: &str,
    value: Option<u32>,
    default: T,
    range: RangeInclusive<T>,
) -> Result<T, ApiError>
where
    T: TryFrom<u32> + PartialOrd + Display,
{
    let value = value.map_or(Some(default), |it| T::try_from(it).ok());
    let (min, max) = (range.start(), range.end());
    let value = value.filter(|it| range.contains(it));
    value.ok_or_else(|| ApiError::refused(format!("{what} must be from {min} to {max}")))
}

pub(super) fn parse_unicast(text: &str) -> Result<IpAddr, ApiError> {
    let is_unicast = |it: &IpAddr| {
        !(it.is_multicast()
            || it.is_unspecified()
            || it.is_loopback()
            || *it == Ipv4Addr::BROADCAST)
    };
    let address = text.parse().ok().filter(is_unicast);
    address
        .ok_or_else(|| ApiError::refused(format!("'{text}' is not a routable unicast IP address")))
}

pub(super) fn parse_in_family_of(
    text: Option<&str>,
    destination: IpAddr,
) -> Result<Option<IpAddr>, ApiError> {
    match text.map(parse_unicast).transpose()? {
        Some(address) if address.is_ipv4() != destination.is_ipv4() => Err(ApiError::refused(
            format!("{address} and {destination} are of different address families"),
        )),
        address => Ok(address),
    }
}

pub(super) fn find_interface(view: &NodeView, name: &str) -> Result<Giid, ApiError> {
    let topology = view.data_plane.punt().topology();
    let mut plans = topology.interfaces.iter().map(|it| &it.plan);
    let found = plans.find(|it| it.name.as_str() == name);
    found.map(|it| it.giid).ok_or_else(|| {
        ApiError::refused(format!(
            "this node has no network-interface '{name}'; see 'tandem show interfaces'"
        ))
    })
}
