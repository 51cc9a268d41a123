//! The header of every operator reply: the answering node and the time.

/// The header of every operator reply: node, router and time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReplyHeader<'a> {
    /// The node's name.
    pub node: &'a str,
    /// The router's name.
    pub router: &'a str,
    /// The time of the reply, in milliseconds of Unix time.
    pub unix_ms: u64,
}

/// An operator reply that carries the node, router and time fields.
pub trait HasReplyHeader {
    /// Sets the replying node, its router and the time.
    fn set_stamp(&mut self, stamp: ReplyHeader<'_>);

    /// The replying node, its router and the time.
    fn stamp(&self) -> ReplyHeader<'_>;
}

macro_rules! stamped {
    ($($reply:ident),* $(,)?) => {
        $(impl HasReplyHeader for crate::ops::$reply {
            fn set_stamp(&mut self, stamp: ReplyHeader<'_>) {
                stamp.node.clone_into(&mut self.node);
                stamp.router.clone_into(&mut self.router);
                self.unix_ms = stamp.unix_ms;
            }

            fn stamp(&self) -> ReplyHeader<'_> {
                ReplyHeader { node: &self.node, router: &self.router, unix_ms: self.unix_ms }
            }
        })*
    };
}

// Applies the macro to the reply of every call. Generated structs share fields, but no trait.
include!(concat!(env!("OUT_DIR"), "/replies.rs"));
