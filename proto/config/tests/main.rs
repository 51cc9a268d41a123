//! The integration tests of `config`, linked as one executable.

mod bootstrap;
mod comments;
mod credentials;
mod edit;
mod fetched;
mod fuzz_bodies;
mod grammar;
mod invitation;
mod leaves;
mod limits;
mod manual;
mod merge_policy;
mod properties;
mod rules;
mod sample;
mod spelling;
