//! The integration tests of `routing`, linked as one executable.

mod compute;
mod overlay;
mod rib;
