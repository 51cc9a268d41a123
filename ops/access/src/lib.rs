//! Who is at the socket, and what they may do.
//!
//! ```text
//! shows a password or a key ──► that user, or nobody
//! shows nothing ─┬─ root, or the node's own account ──► everything: they can read its disk anyway
//!                ├─ no user is configured ────────────► everything: the socket's permissions decide
//!                └─ the user with that uid, or nobody
//! ```

mod bearer;
mod doorkeeper;
mod secret;

pub use bearer::Realm;
pub use doorkeeper::{Denied, Doorkeeper, recognize};
pub use secret::{hash_password, new_key};
