//! The client's state and errors, as an operator reads them.

use core::fmt;

use crate::Password;

/// What the client is doing.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum State {
    /// The client asks an access concentrator for a session.
    Discovering,
    /// LCP negotiates the link.
    Negotiating,
    /// The provider has not accepted the password yet.
    Authenticating,
    /// Neither address family is up yet.
    RequestingAddresses,
    /// The session is in use, but the provider has not confirmed it since a takeover or a loss of carrier.
    Resuming,
    /// At least one address family is up.
    Connected,
    /// The client waits for its next attempt.
    Waiting,
    /// The client has been closed.
    Closed,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Discovering => "looking for the provider",
            Self::Negotiating => "negotiating the link",
            Self::Authenticating => "authenticating",
            Self::RequestingAddresses => "requesting addresses",
            Self::Resuming => "checking the session",
            Self::Connected => "connected",
            Self::Waiting => "waiting to redial",
            Self::Closed => "closed",
        })
    }
}

/// Why the client has no session, or lacks an address family.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Error {
    /// No PADO arrived.
    #[error("the provider does not answer; check the modem and the VLAN")]
    NoOffer,
    /// Only other access concentrators made an offer. The text is the name of one.
    #[error("only another access concentrator answers{0}")]
    OtherConcentrator(ProviderText),
    /// The offer lacked the service, or a Service-Name-Error arrived.
    #[error("the provider does not offer the requested service{0}")]
    ServiceUnavailable(ProviderText),
    /// No PADS arrived.
    #[error("the provider offered a session but did not open it")]
    NoConfirmation,
    /// A PADO or PADS reported an error.
    #[error("the provider refused a session{0}")]
    SessionRefused(ProviderText),
    /// LCP timed out or did not converge.
    #[error("the link negotiation (LCP) with the provider failed")]
    LinkNegotiation,
    /// The provider insists on a protocol that the settings exclude.
    #[error("the provider requires {0}, which authentication-protocol does not allow")]
    AuthProtocolNotAllowed(crate::AuthProtocol),
    /// The provider insists on another protocol, such as EAP or MS-CHAP.
    #[error("the provider requires an authentication protocol other than PAP or CHAP-MD5")]
    AuthProtocolUnsupported,
    /// An Authenticate-Nak or a CHAP Failure arrived.
    #[error("the provider rejected the password{0}")]
    PasswordRejected(ProviderText),
    /// The provider neither accepted nor rejected the password.
    #[error("the provider did not complete the authentication{0}")]
    AuthenticationIncomplete(ProviderText),
    /// No address family came up.
    #[error("the provider assigned no address")]
    NoAddress,
    /// The session carries only IPv6.
    #[error("the provider assigned no IPv4 address")]
    NoIpv4,
    /// The session carries only IPv4, although the settings ask for IPv6.
    #[error("the provider does not offer IPv6 in this session")]
    NoIpv6,
    /// A PADT or Terminate-Request arrived.
    #[error("the provider ended the session{0}")]
    Terminated(ProviderText),
    /// The periodic echo requests got no reply, and no IP packet arrived.
    #[error("the provider stopped answering echo requests")]
    EchoTimeout,
    /// The echo requests after a takeover or a loss of carrier got no reply.
    #[error("the provider no longer answers in the previous session")]
    SessionLost,
}

/// A message from the provider that is safe to print. It displays as a suffix for an error, or as nothing if empty.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ProviderText(pub(crate) String);

impl ProviderText {
    const MAX_LEN: usize = 120;

    /// Keeps the printable ASCII characters. A message that quotes the password is discarded.
    pub(crate) fn new(bytes: &[u8], password: &Password) -> Self {
        let original = String::from_utf8_lossy(bytes);
        let words = original.split(|it: char| !it.is_ascii_graphic());
        let words: Vec<_> = words.filter(|it| !it.is_empty()).collect();
        let mut text = words.join(" ").replace('"', "'");
        if password.occurs_in(&original) || password.occurs_in(&text) {
            return Self::default();
        }
        text.truncate(Self::MAX_LEN);
        Self(text)
    }
}

impl fmt::Display for ProviderText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        write!(f, " (\"{}\")", self.0)
    }
}
