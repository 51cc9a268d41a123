//! Member identity: the cluster CA, member certificates and join tokens.
//!
//! ```text
//!   Authority ──sign(request, subject)──► Certificate ─┐
//!   MemberKey ──certificate_request──► request         ├─► Credentials ──► rustls configurations
//!   MemberKey ─────────────────────────────────────────┘
//!   Token: authenticates the cluster to a joining member, and that member to the cluster once
//! ```
//!
//! The crate has no sockets, files or clock; callers pass Unix seconds.

mod authority;
pub mod backup;
mod certificate;
mod credentials;
mod digest;
mod handshake;
mod key;
mod postdated;
mod proof;
mod provider;
mod subject;
mod token;
mod validity;
mod web_key;

pub use authority::{AuthorityError, CertificateAuthority};
pub use certificate::{Certificate, NotACertificate};
pub use credentials::{Credentials, CredentialsError, root_store};
pub use digest::{fingerprint, generate_heartbeat_key, random_bytes};
pub use handshake::{explain_tls_error, join_client_config};
pub use key::{CertificateRequest, KeyError, MemberKey, RequestError};
pub use proof::{CaKeyProof, PresentedIdentity};
pub use provider::crypto_provider;
pub use subject::{DnsLabel, LabelError, Subject};
pub use token::{Secret, Token, TokenError};
pub use validity::{MIN_PLAUSIBLE_CLOCK_UNIX_S, Validity};
pub use web_key::{sftp_client_key, web_authority_key_pem};
