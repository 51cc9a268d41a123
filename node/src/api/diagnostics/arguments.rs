//! Validates the fields of diagnostic requests.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use ops::ApiError;
use types::Giid;

use crate::status::NodeView;

/// `value` or its default, if it is in `range`.
pub(super) fn number<T>(
    what: &str,
    value: Option<u32>,
    default: T,
    range: RangeInclusive<T>,
) -> Result<T, ApiError>
where
    T: TryFrom<u32> + PartialOrd + Display,
{
    let value = value.map_or(Some(default), |it| T::try_from(it).ok());
    value.filter(|it| range.contains(it)).ok_or_else(|| {
        ApiError::refused(format!(
            "{what} must be from {} to {}",
            range.start(),
            range.end()
        ))
    })
}

pub(super) fn unicast(text: &str) -> Result<IpAddr, ApiError> {
    let is_unicast = |it: &IpAddr| {
        !(it.is_multicast()
            || it.is_unspecified()
            || it.is_loopback()
            || *it == Ipv4Addr::BROADCAST)
    };
    text.parse()
        .ok()
        .filter(is_unicast)
        .ok_or_else(|| ApiError::refused(format!("'{text}' is not a routable unicast IP address")))
}

/// An optional address of `destination`'s family.
pub(super) fn same_family(
    text: Option<&str>,
    destination: IpAddr,
) -> Result<Option<IpAddr>, ApiError> {
    match text.map(unicast).transpose()? {
        Some(address) if address.is_ipv4() != destination.is_ipv4() => Err(ApiError::refused(
            format!("{address} and {destination} are of different address families"),
        )),
        address => Ok(address),
    }
}

pub(super) fn interface(view: &NodeView, name: &str) -> Result<Giid, ApiError> {
    let topology = view.data_plane.punt().topology();
    let found = topology
        .interfaces
        .iter()
        .find(|it| it.plan.name.as_str() == name);
    found.map(|it| it.plan.giid).ok_or_else(|| {
        ApiError::refused(format!(
            "this node has no network-interface '{name}'; see 'tandem show interfaces'"
        ))
    })
}
