//! Parses configuration text into a [`Candidate`](crate::Candidate) and renders it back.
//!
//! ```text
//! config                                        # a line is a path from the current block
//!     authority
//!         name  example                         # … to a leaf and its value,
//!         tenant  lan                           # … or to a block, which stays open
//!             name  lan                         # (a key may be repeated inside)
//!         exit                                  # until its exit
//!     exit
//! exit
//! config authority router pair node a session-setup-scaling true
//! ```

mod lexer;
mod parser;
mod render;

pub use lexer::split_tokens;
pub use parser::parse;
pub(crate) use parser::parse_lenient;
pub(crate) use render::render_block;
pub use render::{quote, render};

/// Returns `text`, or renders it again without its redundant words if it exceeds the size limit.
pub fn shrink_to_fit(text: String) -> String {
    if text.len() <= types::MAX_CONFIGURATION_BYTES {
        return text;
    }
    parse(&text).map_or(text, |candidate| render(&candidate))
}
