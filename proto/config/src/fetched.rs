//! Parsers for the data that fills an address-set or a DNS block list: downloaded lists, DNS answers and stored copies.

pub mod copy;
pub mod dns;
pub mod list;
pub mod names;
