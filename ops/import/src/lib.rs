//! Converts SSR and keepalived configurations to Tandem's.
//!
//! ```text
//! text ─► parse ─► statement tree ─► convert ─► render ─► config::examine
//!                                       └─────► notes ◄─────────┘
//! ```
//!
//! A value that the source lacks becomes a placeholder that fails validation, so an incomplete import cannot
//! be committed.

mod keepalived;
mod report;
mod ssr;
mod statement;

pub use keepalived::convert_keepalived;
pub use report::{ImportError, ImportResult, Note, NoteKind};
pub use ssr::convert_ssr;
