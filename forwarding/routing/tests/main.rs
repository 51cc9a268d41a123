//! The integration tests of `routing`, linked as one executable.

mod compute;
mod next_hops;
mod overlay;
mod rib;
