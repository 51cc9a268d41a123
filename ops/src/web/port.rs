//! The HTTPS server's interface to the node, and its configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use data_encoding::BASE64;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use recovery::{Entry, HubConfig, PeerLiveness, RecoveryAttempt};
use rustls::pki_types::PrivateKeyDer;
use serde::{Deserialize, Serialize};
use types::Instant;
use types::access::AuthenticatedClient;

use crate::backend::ports::ReplyFuture;

/// The node services that only the HTTPS server needs.
pub trait WebBackend: Send + Sync + 'static {
    /// The current settings; `None` if the HTTPS API is disabled.
    fn settings(&self) -> Option<WebSettings>;
    /// Yields whenever [`Self::settings`] may have changed.
    fn settings_changes(&self) -> BoxStream<'static, ()>;
    /// Looks up the client that owns the API key or login token `secret`.
    fn authenticate_bearer(&self, secret: &str) -> Option<AuthenticatedClient>;
    /// Looks up the client whose API key or login has this `id`; `None` if that credential is no longer valid.
    fn client_by_credential_id(&self, id: &str) -> Option<AuthenticatedClient>;
    /// Verifies a user's credentials, and issues a login token.
    fn login(
        &self,
        request: LoginRequest,
        from: IpAddr,
    ) -> BoxFuture<'_, Result<Login, LoginError>>;
    /// Begins a login at the OpenID provider, which sends the browser back to `redirect_uri`.
    fn start_openid_login(
        &self,
        redirect_uri: String,
    ) -> BoxFuture<'_, Result<OpenIdStart, LoginError>>;
    /// Ends the login of `client` on both nodes. Fails for an API key.
    fn logout(&self, client: AuthenticatedClient, from: IpAddr) -> ReplyFuture<'_, ()>;
    /// The liveness of the peer node.
    fn peer_liveness(&self) -> PeerLiveness;
    /// When this node released its last active role at an operator's request, if it has not been active since.
    fn last_switchover_at(&self) -> Option<Instant>;
    /// Sends a WebSocket replication `message` to the peer's [`super::WebServerHandle::handle_peer_message`] and
    /// returns the reply.
    fn send_to_peer(&self, message: Vec<u8>) -> ReplyFuture<'_, Vec<u8>>;
    /// The cluster's event log: first all existing entries, then new ones as they arrive.
    fn event_log(&self) -> BoxStream<'static, Vec<Entry>>;
    /// This node's metrics in the Prometheus exposition format.
    fn prometheus_text(&self) -> String;
    /// Reports a completed REST call. Never blocks.
    fn record_rest_call(&self, call: CompletedRestCall<'_>);
    /// Reports a completed WebSocket recovery attempt. Never blocks.
    fn record_websocket_recovery(&self, attempt: &RecoveryAttempt);
}

/// The HTTPS server's configuration.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct WebSettings {
    /// The address on which this node listens.
    pub listen: SocketAddr,
    /// Additional addresses to listen on. Changing them closes no connection.
    pub extra_listen_addresses: Vec<SocketAddr>,
    /// The configuration of the WebSocket server: names, endpoints and limits.
    pub hub: HubConfig,
    /// The name of the peer node, if there is one.
    pub peer_name: Option<String>,
    /// The origins allowed to call the API from a browser, including those of both nodes.
    pub allowed_origins: Vec<String>,
    /// The rate limit on REST calls per client address.
    pub max_requests_per_second: u32,
    /// Whether the `/metrics` endpoint is enabled.
    pub prometheus_enabled: bool,
    /// Whether an OpenID provider is configured.
    pub offers_openid: bool,
    /// What the generated certificates must cover.
    pub certificates: CertificateSettings,
}

/// The configured certificates, and the addresses that the generated ones cover besides that on which the node listens.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct CertificateSettings {
    /// The addresses at which clients reach this node.
    pub node_addresses: BTreeSet<IpAddr>,
    /// The addresses at which clients reach either node.
    pub router_addresses: BTreeSet<IpAddr>,
    /// For each internal address of a host service, the address that the client has used.
    pub router_address_by_internal: BTreeMap<IpAddr, IpAddr>,
    /// The certificate in the configuration, which replaces the generated ones.
    pub own: Option<KeyAndChain>,
    /// The certificate for the clients that ask for one of these names.
    pub named: Option<(Vec<String>, KeyAndChain)>,
}

/// A private key and its certificates in PEM. `Debug` output omits them.
#[derive(Clone, Deserialize, Eq, PartialEq, Serialize)]
pub struct KeyAndChain(pub String);

impl KeyAndChain {
    /// Encodes a key and a chain from DER, unless the key is in no known format.
    pub fn from_der<'a>(key: &[u8], chain: impl IntoIterator<Item = &'a [u8]>) -> Option<Self> {
        let label = match PrivateKeyDer::try_from(key).ok()? {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            PrivateKeyDer::Pkcs8(_) | _ => "PRIVATE KEY",
        };
        let block = |label: &str, der: &[u8]| {
            format!(
                "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
                BASE64.encode(der)
            )
        };
        let chain = chain.into_iter().map(|it| block("CERTIFICATE", it));
        Some(Self(block(label, key) + &chain.collect::<String>()))
    }
}

impl std::fmt::Debug for KeyAndChain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeyAndChain(..)")
    }
}

/// The credentials of a login.
#[derive(Deserialize, Serialize)]
pub enum LoginRequest {
    /// A local or LDAP user's password.
    Password {
        /// The user's name.
        user: String,
        /// The password.
        password: String,
        /// The code of the user's authenticator app; may be empty.
        code: String,
    },
    /// The end of a login at the OpenID provider.
    OpenId {
        /// The provider's authorization code.
        code: String,
        /// The secret from [`OpenIdStart`].
        verifier: String,
        /// The redirect URI with which the login began.
        redirect_uri: String,
    },
}

/// A successful login.
#[derive(Deserialize, Serialize)]
pub struct Login {
    /// The bearer token.
    pub token: String,
    /// When it expires, in Unix milliseconds.
    pub expires_unix_ms: u64,
}

/// Why a login has failed. The text is for a client that has not logged in.
#[derive(Debug, Deserialize, Serialize)]
pub enum LoginError {
    /// The credentials are wrong, or give no access.
    Refused(String),
    /// The password is right, and the user's authenticator app must supply a code too.
    CodeRequired,
    /// The directory does not answer.
    Unavailable(String),
}

/// What a browser needs for a login at the OpenID provider. The node keeps none of it.
#[derive(Deserialize, Serialize)]
pub struct OpenIdStart {
    /// The provider's login page.
    pub url: String,
    /// The `state` that the provider returns with the code.
    pub state: String,
    /// The secret that redeems the code (RFC 7636).
    pub verifier: String,
}

/// A completed REST call, for telemetry.
#[derive(Clone, Copy, Debug)]
pub struct CompletedRestCall<'a> {
    /// The HTTP method.
    pub method: &'a str,
    /// The path of the matched route.
    pub route: &'a str,
    /// The HTTP status code of the response.
    pub status: u16,
    /// The time taken to produce the response.
    pub duration: Duration,
}
