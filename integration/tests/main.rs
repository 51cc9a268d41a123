//! Checks of the repository itself: crate dependencies and the manual.

mod architecture;
mod manual;
mod pages;
mod subsystems;
