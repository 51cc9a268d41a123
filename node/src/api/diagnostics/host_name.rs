//! Resolves the destination of ping and traceroute from the same sources as the DNS forwarder.

use std::net::IpAddr;

use config::schema::Kind;
use ops::ApiError;

use super::arguments::parse_unicast;
use crate::status::NodeView;

/// Returns the address that `destination` is or names. Of several, it takes the family of `source`, or else IPv4.
pub(super) async fn resolve_destination(
    view: &NodeView,
    destination: &str,
    source: Option<&str>,
) -> Result<IpAddr, ApiError> {
    let name = destination.trim_end_matches('.').to_ascii_lowercase();
    if !name.contains(char::is_alphabetic) || Kind::HostName.check(&name).is_err() {
        return parse_unicast(destination);
    }
    let refusal = |why: &str| ApiError::refused(format!("cannot resolve {name}: {why}"));
    let addresses = view
        .features
        .outbound
        .addresses_of(&name)
        .await
        .map_err(|it| refusal(&format!("{it:#}")))?;
    let wants_ipv6 = source.is_some_and(|it| it.contains(':'));
    let best = addresses.iter().min_by_key(|it| it.is_ipv6() != wants_ipv6);
    parse_unicast(
        &best
            .ok_or_else(|| refusal("the name has no address"))?
            .to_string(),
    )
}
