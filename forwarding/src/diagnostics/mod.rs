//! The state of packet captures and of the operator's echo requests.

pub(crate) mod capture_file;
pub(crate) mod echo;
mod summary;
pub(crate) mod tap;
