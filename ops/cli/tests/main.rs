//! The integration tests of `cli`, linked as one executable.

mod configure;
mod manual;
mod members;
mod request;
#[path = "../../tests/sample/mod.rs"]
mod sample;
mod show;
mod site;
mod validate;
