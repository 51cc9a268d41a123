//! The integration tests of `sim`, linked as one executable.

mod mutants;
mod simulation;
