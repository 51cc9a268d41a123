//! The configuration schema, parser and validator. Consumers use the validated result without further checks.
//!
//! ```text
//! site.conf ── parse ──► Candidate ── validate ──► Valid ──► each actor's own small plan
//!                 ▲           │           │
//!              schema       render     Problems: all of them, each with path, value, reason
//!
//! ```

pub mod bootstrap;
mod candidate;
mod compatibility;
pub mod edit;
mod entry;
pub mod fetched;
mod findings;
mod grammar;
pub mod invitation;
pub mod json;
pub mod key_pair;
mod keyword;
pub mod problem;
mod removed;
pub mod schema;
pub mod secrets;
mod spelling;
mod text;
pub mod text_file;
pub mod valid;
mod validate;
mod value;

pub use bootstrap::Bootstrap;
pub use candidate::Candidate;
pub use entry::Entry;
pub use grammar::{parse, quote, render, shrink_to_fit, split_tokens};
pub use problem::{Position, Problem, Problems, Severity};
pub use text::closest_match;
pub use valid::Valid;
pub use validate::{check, load_committed, parse_and_validate_with_counts};
pub use value::MISSING_IMPORT_VALUE_PREFIX;
