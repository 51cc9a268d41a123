//! Validates the requests of the `FlowMapWriter` service.

use std::net::IpAddr;

use proto::ops::{ShowRecentDropsRequest, TraceRequest};
use types::{DropReason, Endpoint, FlowKey, Name, Protocol};

/// The source port of a traced flow if the request has none: the first dynamic port (RFC 6335 §6).
const DEFAULT_TRACE_SOURCE_PORT: u32 = 49_152;

/// The flow that a `trace` request evaluates.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TracedFlow {
    /// The addresses, ports and protocol of the flow's first packet.
    pub key: FlowKey,
    /// The ingress interface, if the request names one.
    pub interface: Option<Name>,
}

/// A filter for the list of recently dropped packets.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DropFilter {
    /// Maximum number of dropped packets to list.
    pub limit: usize,
    /// Selects only packets with this source or destination address.
    pub address: Option<IpAddr>,
    /// Selects only packets that were dropped for this reason.
    pub reason: Option<DropReason>,
}

/// A filter for the list of services or tenants.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ServiceOrTenantFilter {
    /// Maximum number of services or tenants to list.
    pub limit: usize,
    /// Selects only the service or tenant with this name.
    pub name: Option<String>,
}

impl ServiceOrTenantFilter {
    /// Creates a filter for at most `wanted` entries (0 means all), optionally only the one called `name`.
    pub fn new(wanted: u32, name: Option<String>) -> Self {
        let limit = row_limit(wanted);
        Self { limit, name }
    }
}

impl TryFrom<&TraceRequest> for TracedFlow {
    type Error = String;

    fn try_from(request: &TraceRequest) -> Result<Self, String> {
        let src = parse_address(&request.source)?;
        let dst = parse_address(&request.destination)?;
        if src.is_ipv4() != dst.is_ipv4() {
            return Err(format!("{src} and {dst} are of different address families"));
        }
        if dst.is_multicast() {
            return Err(format!(
                "{dst} is a multicast group; trace evaluates only unicast flows"
            ));
        }
        let default = request.port.map_or("icmp", |_| "tcp");
        let protocol = request.protocol.as_deref().unwrap_or(default);
        let protocol = match protocol.parse::<Protocol>()? {
            Protocol::ICMP | Protocol::ICMPV6 if dst.is_ipv4() => Protocol::ICMP,
            Protocol::ICMP => Protocol::ICMPV6,
            other => other,
        };
        let source_port = request.source_port.unwrap_or(DEFAULT_TRACE_SOURCE_PORT);
        let (from, to) = match (protocol, request.port, request.source_port) {
            (Protocol::TCP | Protocol::UDP, Some(port), _) => (source_port, port),
            (Protocol::TCP | Protocol::UDP, None, _) => {
                return Err(format!("{protocol} needs a destination port"));
            }
            (Protocol::ICMP | Protocol::ICMPV6, None, _) => (source_port, 0),
            (_, None, None) => (0, 0),
            _ => return Err(format!("protocol {protocol} has no ports")),
        };
        Ok(Self {
            key: FlowKey {
                src: checked_endpoint(src, from)?,
                dst: checked_endpoint(dst, to)?,
                protocol,
            },
            interface: request.interface.as_deref().map(Name::from),
        })
    }
}

impl TryFrom<&ShowRecentDropsRequest> for DropFilter {
    type Error = String;

    fn try_from(request: &ShowRecentDropsRequest) -> Result<Self, String> {
        let reason = |text: &str| {
            let mut reasons = DropReason::ALL.iter();
            let found = reasons.find(|it| it.as_str().eq_ignore_ascii_case(text));
            found.copied().ok_or_else(|| {
                format!("unknown drop reason '{text}': see 'tandem show drops --all'")
            })
        };
        Ok(Self {
            limit: row_limit(request.limit),
            address: request.address.as_deref().map(parse_address).transpose()?,
            reason: request.reason.as_deref().map(reason).transpose()?,
        })
    }
}

/// Converts a request's row limit, where 0 means unlimited. No maximum is needed, because the configuration or the data
/// plane already bounds the length of the lists.
fn row_limit(wanted: u32) -> usize {
    let limit = usize::try_from(wanted).ok().filter(|it| *it > 0);
    limit.unwrap_or(usize::MAX)
}

fn parse_address(text: &str) -> Result<IpAddr, String> {
    text.parse()
        .map_err(|_| format!("'{text}' is not an IPv4 or IPv6 address"))
}

fn checked_endpoint(ip: IpAddr, port: u32) -> Result<Endpoint, String> {
    let port =
        u16::try_from(port).map_err(|_| format!("port {port} is not between 0 and 65535"))?;
    Ok(Endpoint::new(ip, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trace_request_gets_default_protocol_and_ports_or_is_rejected_with_a_reason() {
        for (destination, protocol, port, expected) in [
            (
                "2001:db8::2",
                None,
                None,
                "ICMPv6 [2001:db8::1]:49152 -> [2001:db8::2]:0",
            ),
            ("2001:db8::2", None, Some(80), "TCP "),
            ("2001:db8::2", Some("ESP"), None, "50 [2001:db8::1]:0"),
            ("2001:db8::2", Some("esp"), Some(1), "has no ports"),
            ("2001:db8::2", Some("udp"), None, "needs a destination port"),
            ("2001:db8::2", Some("256"), None, "0 to 255"),
            ("2001:db8::2", None, Some(65_536), "not between"),
            ("192.0.2.1", None, None, "different address families"),
            ("", None, None, "not an IPv4"),
        ] {
            let request = TraceRequest {
                source: "2001:db8::1".to_owned(),
                destination: destination.to_owned(),
                protocol: protocol.map(str::to_owned),
                port,
                ..TraceRequest::default()
            };
            let text =
                TracedFlow::try_from(&request).map_or_else(|error| error, |it| it.key.to_string());
            assert!(text.contains(expected), "{text}");
        }
    }
}
