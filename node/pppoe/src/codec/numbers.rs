//! The assigned numbers of PPPoE and PPP.

/// The codes of discovery packets (RFC 2516 §5).
pub mod discovery {
    /// Initiation, which the client broadcasts.
    pub const PADI: u8 = 0x09;
    /// An access concentrator's offer.
    pub const PADO: u8 = 0x07;
    /// The client's request for a session.
    pub const PADR: u8 = 0x19;
    /// The confirmation, which carries the session ID.
    pub const PADS: u8 = 0x65;
    /// Termination, by either side.
    pub const PADT: u8 = 0xa7;
}

/// The types of discovery tags (RFC 2516 appendix A).
pub mod tag {
    /// No further tag follows.
    pub const END_OF_LIST: u16 = 0x0000;
    /// A requested or offered service; empty for any.
    pub const SERVICE_NAME: u16 = 0x0101;
    /// The access concentrator's name.
    pub const AC_NAME: u16 = 0x0102;
    /// A value of the client, which the access concentrator returns.
    pub const HOST_UNIQ: u16 = 0x0103;
    /// A value of the access concentrator, which the client returns.
    pub const AC_COOKIE: u16 = 0x0104;
    /// A value of a relay, which both sides return.
    pub const RELAY_SESSION_ID: u16 = 0x0110;
    /// The largest PPP payload that the sender supports (RFC 4638).
    pub const MAX_PAYLOAD: u16 = 0x0120;
    /// The requested service is not available.
    pub const SERVICE_NAME_ERROR: u16 = 0x0201;
    /// The access concentrator failed, for example for lack of resources.
    pub const AC_SYSTEM_ERROR: u16 = 0x0202;
    /// Any other error.
    pub const GENERIC_ERROR: u16 = 0x0203;
}

/// PPP protocol numbers.
pub mod protocol {
    /// An IPv4 packet.
    pub const IPV4: u16 = 0x0021;
    /// An IPv6 packet.
    pub const IPV6: u16 = 0x0057;
    /// The IP Control Protocol (RFC 1332).
    pub const IPCP: u16 = 0x8021;
    /// The IPv6 Control Protocol (RFC 5072).
    pub const IPV6CP: u16 = 0x8057;
    /// The Link Control Protocol (RFC 1661).
    pub const LCP: u16 = 0xc021;
    /// The Password Authentication Protocol (RFC 1334).
    pub const PAP: u16 = 0xc023;
    /// The Challenge Handshake Authentication Protocol (RFC 1994).
    pub const CHAP: u16 = 0xc223;
}

/// The codes of LCP packets (RFC 1661 §5). IPCP and IPv6CP use the first seven.
pub mod code {
    /// Proposes the sender's options.
    pub const CONFIGURE_REQUEST: u8 = 1;
    /// Accepts all options.
    pub const CONFIGURE_ACK: u8 = 2;
    /// Suggests other values.
    pub const CONFIGURE_NAK: u8 = 3;
    /// Lists the options that are not negotiable.
    pub const CONFIGURE_REJECT: u8 = 4;
    /// Closes the protocol.
    pub const TERMINATE_REQUEST: u8 = 5;
    /// Confirms that the protocol is closed.
    pub const TERMINATE_ACK: u8 = 6;
    /// Returns a packet with an unknown code.
    pub const CODE_REJECT: u8 = 7;
    /// Returns a packet of an unsupported protocol.
    pub const PROTOCOL_REJECT: u8 = 8;
    /// Tests the link.
    pub const ECHO_REQUEST: u8 = 9;
    /// Answers an echo request.
    pub const ECHO_REPLY: u8 = 10;
    /// Has no effect.
    pub const DISCARD_REQUEST: u8 = 11;
    /// Names the sender's software (RFC 1570).
    pub const IDENTIFICATION: u8 = 12;
    /// States how long the session may still last (RFC 1570).
    pub const TIME_REMAINING: u8 = 13;
}

/// The types of configuration options.
pub mod option {
    /// LCP: the largest packet that the sender receives.
    pub const MRU: u8 = 1;
    /// LCP: the protocol with which the receiver must authenticate.
    pub const AUTH_PROTOCOL: u8 = 3;
    /// LCP: a random number that reveals a looped line.
    pub const MAGIC_NUMBER: u8 = 5;
    /// IPCP: the sender's address.
    pub const IP_ADDRESS: u8 = 3;
    /// IPCP: the first resolver (RFC 1877).
    pub const PRIMARY_DNS: u8 = 129;
    /// IPCP: the first `NetBIOS` name server (RFC 1877).
    pub const PRIMARY_NBNS: u8 = 130;
    /// IPCP: the second `NetBIOS` name server (RFC 1877).
    pub const SECONDARY_NBNS: u8 = 132;
    /// IPCP: the second resolver (RFC 1877).
    pub const SECONDARY_DNS: u8 = 131;
    /// IPV6CP: the low 64 bits of the sender's link-local address.
    pub const INTERFACE_ID: u8 = 1;
}

/// The codes of PAP packets (RFC 1334 §2.2).
pub mod pap {
    /// Carries the name and the password.
    pub const REQUEST: u8 = 1;
    /// Accepts them.
    pub const ACK: u8 = 2;
    /// Rejects them.
    pub const NAK: u8 = 3;
}

/// The codes of CHAP packets (RFC 1994 §4).
pub mod chap {
    /// Carries a random value.
    pub const CHALLENGE: u8 = 1;
    /// Carries the digest and the name.
    pub const RESPONSE: u8 = 2;
    /// Accepts the response.
    pub const SUCCESS: u8 = 3;
    /// Rejects the response.
    pub const FAILURE: u8 = 4;
}
