//! Authenticates API callers and determines their capabilities.
//!
//! On the Unix socket:
//! ```text
//! password or API key ──► that user, or denied
//! no credentials ─┬─ root or the node's account ──► full access: both can read the node's disk
//!                 ├─ no users configured ─────────► full access: the socket's permissions apply
//!                 └─ the user with that uid, or denied
//! ```

mod authenticator;
mod bearer;
mod directory;
mod lockout;
mod logouts;
mod secret;
pub mod totp;

pub use authenticator::{AuthError, AuthMethod, Authenticator, account_of, authenticate_local};
pub use bearer::{BearerAuth, LOGIN_TTL_S};
pub use directory::{DirectoryKind, DirectoryUser};
pub use lockout::LoginSource;
pub use logouts::Logouts;
pub use secret::{hash_new_password, hash_password, new_key, verify_password};
