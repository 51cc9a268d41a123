//! Filters for session, FIB and RIB queries.

use std::net::{AddrParseError, IpAddr};

use ipnet::IpNet;
use proto::ops::{DeleteSessionsRequest, ShowFibRequest, ShowRibRequest, ShowSessionsRequest};
use types::{Name, Protocol, SessionId, SessionRecord};

/// Maximum number of sessions or routes in one reply, about 30 MB. A larger table is still counted in `total`.
const MAX_ROWS: usize = 100_000;

/// Selects sessions. An absent field matches everything.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct SessionFilter {
    /// Maximum number of sessions to list.
    pub limit: usize,
    /// Selects only sessions of the service with this name.
    pub service: Option<Name>,
    /// Selects only sessions whose source tenant has this name.
    pub tenant: Option<Name>,
    /// Selects only sessions of this IP protocol.
    pub protocol: Option<Protocol>,
    /// Selects only sessions with an address in this prefix, in either direction.
    pub address: Option<IpNet>,
    /// Selects only sessions with this port or ICMP identifier, in either direction.
    pub port: Option<u16>,
    /// Whether to select only sessions that use an SVR peer.
    pub svr_only: bool,
    /// Selects only the session with this ID.
    pub id: Option<SessionId>,
    /// Whether to list the sessions with the highest bandwidth instead of the oldest.
    pub sort_by_bandwidth: bool,
}

/// Why a filter is invalid.
#[derive(Debug, thiserror::Error)]
pub enum InvalidFilter {
    /// Not an IPv4 or IPv6 address.
    #[error("address '{text}' is not an IPv4 or IPv6 address")]
    Address {
        /// The invalid input.
        text: String,
        /// The parse error.
        #[source]
        cause: AddrParseError,
    },
    /// Not an address with a prefix length.
    #[error("'{0}' is not an IP prefix, such as 192.0.2.0/24")]
    Prefix(String),
    /// The session ID is not 32 hexadecimal digits.
    #[error("invalid session id '{0}': see the first column of 'tandem show sessions'")]
    Id(String),
    /// The port is above 65535.
    #[error("port {0} is not between 0 and 65535")]
    Port(u32),
    /// The IP protocol number is above 255.
    #[error("protocol {0} is not between 0 and 255")]
    Protocol(u32),
}

/// Selects FIB routes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FibFilter {
    /// Lists the FIB from its start, up to this number of prefixes.
    First(usize),
    /// Looks up the route that packets to this address take.
    Lookup(IpAddr),
}

/// Selects RIB routes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RibFilter {
    /// Maximum number of routes to list.
    pub limit: usize,
    /// Selects only routes of this origin, such as `bgp`.
    pub origin: Option<String>,
}

impl TryFrom<ShowFibRequest> for FibFilter {
    type Error = InvalidFilter;

    fn try_from(request: ShowFibRequest) -> Result<Self, InvalidFilter> {
        let lookup = request.address.map(parse_address).transpose()?;
        Ok(lookup.map_or(Self::First(row_limit(request.limit)), Self::Lookup))
    }
}

impl From<ShowRibRequest> for RibFilter {
    fn from(request: ShowRibRequest) -> Self {
        Self {
            limit: row_limit(request.limit),
            origin: request.origin,
        }
    }
}

fn row_limit(wanted: u32) -> usize {
    match usize::try_from(wanted) {
        Ok(0) | Err(_) => MAX_ROWS,
        Ok(limit) => limit.min(MAX_ROWS),
    }
}

fn parse_address(text: String) -> Result<IpAddr, InvalidFilter> {
    text.parse()
        .map_err(|cause| InvalidFilter::Address { text, cause })
}

fn parse_prefix(text: String) -> Result<IpNet, InvalidFilter> {
    if text.contains('/') {
        text.parse().map_err(|_| InvalidFilter::Prefix(text))
    } else {
        parse_address(text).map(IpNet::from)
    }
}

fn parse_session_id(text: String) -> Result<SessionId, InvalidFilter> {
    let digits = text.replace('-', "");
    let id = u128::from_str_radix(&digits, 16).ok();
    let id = id.filter(|_| digits.len() == 32);
    id.map(SessionId).ok_or(InvalidFilter::Id(text))
}

impl TryFrom<ShowSessionsRequest> for SessionFilter {
    type Error = InvalidFilter;

    fn try_from(request: ShowSessionsRequest) -> Result<Self, InvalidFilter> {
        let port = |port| u16::try_from(port).map_err(|_| InvalidFilter::Port(port));
        let protocol = |it| u8::try_from(it).map_err(|_| InvalidFilter::Protocol(it));
        Ok(Self {
            limit: row_limit(request.limit),
            svr_only: request.by_peer,
            sort_by_bandwidth: request.top_bandwidth,
            id: request.id.map(parse_session_id).transpose()?,
            service: request.service.map(Name::from),
            tenant: request.tenant.map(Name::from),
            protocol: request.protocol.map(protocol).transpose()?.map(Protocol),
            address: request.address.map(parse_prefix).transpose()?,
            port: request.port.map(port).transpose()?,
        })
    }
}

impl TryFrom<DeleteSessionsRequest> for SessionFilter {
    type Error = InvalidFilter;

    fn try_from(request: DeleteSessionsRequest) -> Result<Self, InvalidFilter> {
        Self::try_from(ShowSessionsRequest {
            id: request.id,
            service: request.service,
            tenant: request.tenant,
            protocol: request.protocol,
            address: request.address,
            port: request.port,
            ..ShowSessionsRequest::default()
        })
    }
}

impl SessionFilter {
    /// Whether `record` matches the filter.
    pub fn matches(&self, record: &SessionRecord) -> bool {
        let context = record.original_flow_key();
        let ends = [
            context.src,
            record.forward.src,
            record.forward.dst,
            record.reverse.src,
            record.reverse.dst,
        ];
        let has_address = |prefix: IpNet| ends.iter().any(|end| prefix.contains(&end.ip));
        let has_port = |port: u16| ends.iter().any(|end| end.port == port);
        (record.peering.is_some() || !self.svr_only)
            && self.id.is_none_or(|id| record.id == id)
            && self.service.as_ref().is_none_or(|it| record.service == *it)
            && (self.tenant.is_none() || self.tenant == record.tenant)
            && self.protocol.is_none_or(|it| context.protocol == it)
            && self.address.is_none_or(has_address)
            && self.port.is_none_or(has_port)
    }
}

#[cfg(test)]
mod tests {
    use super::super::session::tests::test_session_record;
    use super::*;

    fn session_filter(request: ShowSessionsRequest) -> SessionFilter {
        SessionFilter::try_from(request).unwrap()
    }

    #[test]
    fn session_filter_requires_all_fields_and_also_matches_nat_endpoints() {
        let given = test_session_record(1, 5000);
        let admitted = |request| session_filter(request).matches(&given);
        let request = ShowSessionsRequest::default;
        assert!(admitted(request()));
        for (address, port, expected) in [
            ("192.0.2.10", 5000, true),
            ("198.51.100.1", 25_000, true),
            ("192.0.2.11", 5000, false),
            ("192.0.2.0/24", 5000, true),
            ("192.0.2.128/25", 5000, false),
            ("192.0.2.10", 5001, false),
        ] {
            let lookup = ShowSessionsRequest {
                address: Some(address.to_owned()),
                port: Some(port),
                ..request()
            };
            assert_eq!(admitted(lookup), expected, "{address} {port}");
        }
        assert!(!admitted(ShowSessionsRequest {
            service: Some("dns".to_owned()),
            ..request()
        }));
        assert!(!admitted(ShowSessionsRequest {
            tenant: Some("guest".to_owned()),
            ..request()
        }));
        assert!(!admitted(ShowSessionsRequest {
            protocol: Some(17),
            ..request()
        }));
    }

    #[test]
    fn invalid_filter_error_names_the_field_and_value() {
        let refused = |request: ShowSessionsRequest| {
            SessionFilter::try_from(request).unwrap_err().to_string()
        };
        let request = ShowSessionsRequest::default;
        assert_eq!(
            refused(ShowSessionsRequest {
                address: Some("192.0.2".to_owned()),
                ..request()
            }),
            "address '192.0.2' is not an IPv4 or IPv6 address"
        );
        assert_eq!(
            refused(ShowSessionsRequest {
                port: Some(70_000),
                ..request()
            }),
            "port 70000 is not between 0 and 65535"
        );
        assert_eq!(
            refused(ShowSessionsRequest {
                protocol: Some(256),
                ..request()
            }),
            "protocol 256 is not between 0 and 255"
        );
    }
}
