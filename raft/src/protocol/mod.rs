//! The member-to-member protocol: transport interface, encoding, checksums and validation.

pub(crate) mod checksum;
pub(crate) mod codec;
pub(crate) mod describe;
pub(crate) mod entry_run;
pub(crate) mod messages;
pub(crate) mod snapshot_buffer;
pub(crate) mod transport;
pub(crate) mod validate_request;
pub(crate) mod validate_response;
pub(crate) mod version;
