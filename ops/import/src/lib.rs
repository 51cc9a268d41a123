//! Converts OPNsense, pfSense, VyOS, SSR and keepalived configurations to Tandem's.
//!
//! ```text
//! text ─► parse ─► statement tree ─► convert ─► render ─► config::examine
//!                                       └─────► notes ◄─────────┘
//! ```
//!
//! OPNsense, pfSense and VyOS files are read into one model, `site::Site`, which writes the statement tree.
//!
//! A value that the source lacks becomes a placeholder that fails validation, so an incomplete import cannot
//! be committed.

mod keepalived;
mod pf;
mod report;
mod site;
mod source;
mod ssr;
mod statement;
mod vyos;

pub use keepalived::convert_keepalived;
pub use pf::{convert_opnsense, convert_pfsense};
pub use report::{ImportError, ImportResult, Note, NoteKind};
pub use ssr::convert_ssr;
pub use vyos::convert_vyos;
