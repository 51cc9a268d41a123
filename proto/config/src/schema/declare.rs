//! The macros that declare the configuration.
//!
//! One declaration gives a setting its keyword, accepted values, default, help text and typed field. The parser, the
//! shell, the forms and the reference all read the resulting schema.
//!
//! ```text
//! section! {
//!     /// The documentation of the struct.
//!     pub struct Probe(block);
//!
//!     /// The help text of the list. Its first entry is its key.
//!     PROBE = list("probe") {
//!         NAME => name: Name;
//!         DESCRIPTION;
//!         /// The help text of the leaf.
//!         INTERVAL = number("interval", 1, 60).default("5").unit("s") => interval: Duration;
//!     }
//!
//!     derived {
//!         /// The documentation of a field that is computed from `block` or from other fields.
//!         timeout: Duration = 3 * interval;
//!     }
//! }
//! ```
//!
//! An entry with `=` declares a leaf. An entry without it names a leaf or branch that is declared elsewhere. The name
//! in capitals becomes a `static`, by which rules and derived fields refer to the item.
//!
//! `=>` adds a field to the struct, and the field's type selects the conversion:
//!
//! | Type | From a leaf | From a branch |
//! | --- | --- | --- |
//! | `T` | The value or the default | The section, with its defaults if it is omitted |
//! | `Option<T>` | The value, if it is set | The section, if it is present |
//! | `Vec<T>` | All values | All entries, or their keys |
//!
//! A section may also declare containers directly below its block, whose fields then join the struct. Parameters after
//! `block` pass context to the derived fields; the parent of such a section calls its `from_block` itself.

use types::ClusterVersion;

use super::{Branch, Item, Kind, Leaf};
use crate::keyword::{Keyword, keywords};

/// Declares a struct of the typed configuration, and the branches from which it is read.
macro_rules! section {
    (
        $(#[$attribute:meta])*
        pub struct $name:ident($block:ident $(, $context:ident: $context_type:ty)*);
        $(
            $(#[doc = $branch_help:literal])+
            $branch:ident = $($method:ident($($argument:expr)?)).+ {$(
                $(#[doc = $help:literal])*
                $item:ident $(= $leaf:expr)? $(=> $field:ident: $type:ty)?;
            )*}
        )+
        $(derived {$(
            $(#[doc = $derived_doc:literal])+
            $derived:ident: $derived_type:ty = $value:expr;
        )+})?
    ) => {
        branches! {$(
            $(#[doc = $branch_help])+
            $branch = $($method($($argument)?)).+ {$(
                $(#[doc = $help])*
                $item $(= $leaf)?;
            )*}
        )+}

        $(#[$attribute])*
        #[derive(Clone, Debug, Eq, PartialEq)]
        pub struct $name {
            $($($(
                #[doc = concat!("The value of [`", stringify!($item), "`].")]
                pub $field: $type,
            )?)*)+
            $($($(#[doc = $derived_doc])+ pub $derived: $derived_type,)+)?
        }

        impl $name {
            pub(crate) fn from_block(
                $block: &$crate::candidate::Block,
                $($context: $context_type),*
            ) -> Result<Self, $crate::Problem> {
                $($($(let $field: $type = $block.child_or_self(&$branch).field(&$item)?;)?)*)+
                $($(let $derived: $derived_type = $value;)+)?
                Ok(Self { $($($($field,)?)*)+ $($($derived,)+)? })
            }
        }

        section!(@without_context $name $($context)*);
    };
    (@without_context $name:ident) => {
        impl $crate::value::Section for $name {
            fn read_section(block: &$crate::candidate::Block) -> Result<Self, $crate::Problem> {
                Self::from_block(block)
            }
        }
    };
    (@without_context $name:ident $($context:ident)+) => {};
}

/// Declares branches as `section!` does, without a struct.
macro_rules! branches {
    ($(
        $(#[doc = $branch_help:literal])+
        $branch:ident = $($method:ident($($argument:expr)?)).+ {$(
            $(#[doc = $help:literal])*
            $item:ident $(= $leaf:expr)?;
        )*}
    )+) => {$(
        $(#[doc = $branch_help])+
        pub static $branch: $crate::schema::Branch = {
            use $crate::schema::{Branch, Item, declare};
            const HEAD: declare::Head = declare::$($method($($argument)?)).+;
            const ENTRIES: &[Item] = &[$($item.as_item()),*];
            const ITEMS: &[Item] = ENTRIES.split_at(HEAD.key_count).1;
            Branch {
                name: HEAD.name,
                keys: &declare::key_leaves::<{ HEAD.key_count }>(ENTRIES),
                items: &declare::expand_groups::<{ declare::expanded_len(ITEMS) }>(ITEMS),
                min_cluster_version: HEAD.min_cluster_version,
                help: concat!($($branch_help),+).trim_ascii(),
            }
        };
        $(branches!(@leaf $item [$($help)*] $($leaf)?);)*
    )+};
    (@leaf $item:ident [$($help:literal)+] $leaf:expr) => {
        $(#[doc = $help])+
        pub static $item: $crate::schema::Leaf = $leaf.help(concat!($($help),+).trim_ascii());
    };
    (@leaf $item:ident []) => {};
}

/// Declares an enum whose variants are written as keywords, for use with [`choice`].
macro_rules! keywords {
    (
        $(#[$attribute:meta])*
        $visibility:vis enum $name:ident {
            $($(#[$doc:meta])* $variant:ident = $word:literal,)+
        }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        $visibility enum $name {
            $($(#[$doc])* $variant,)+
        }

        impl $crate::keyword::Keyword for $name {
            const WORDS: &[(&str, Self)] = &[$(($word, Self::$variant)),+];
        }
    };
}

/// An optional leaf whose change disrupts nothing.
pub(super) const fn leaf(name: &'static str, kind: Kind) -> Leaf {
    Leaf {
        name,
        kind,
        cardinality: super::Presence::Optional,
        unit: "",
        change_impact: super::ChangeImpact::None,
        min_cluster_version: None,
        help: "",
    }
}

pub(super) const fn flag(name: &'static str) -> Leaf {
    leaf(name, Kind::Flag)
}

pub(super) const fn number(name: &'static str, min: u64, max: u64) -> Leaf {
    leaf(name, Kind::number(min, max))
}

pub(super) const fn choice<K: Keyword>(name: &'static str) -> Leaf {
    leaf(name, Kind::Choice(keywords::<K>))
}

/// What a declaration states about a branch before its entries.
pub(super) struct Head {
    pub(super) name: &'static str,
    pub(super) key_count: usize,
    pub(super) min_cluster_version: Option<ClusterVersion>,
}

pub(super) const fn container(name: &'static str) -> Head {
    Head {
        name,
        key_count: 0,
        min_cluster_version: None,
    }
}

/// A list whose first entry is its key.
pub(super) const fn list(name: &'static str) -> Head {
    container(name).keys(1)
}

/// Entries without a keyword of their own. They become items of each branch that names the group.
pub(super) const fn group() -> Head {
    container("")
}

impl Head {
    /// Makes the first `count` entries the keys.
    pub(super) const fn keys(mut self, count: usize) -> Self {
        self.key_count = count;
        self
    }

    pub(super) const fn since(mut self, version: ClusterVersion) -> Self {
        self.min_cluster_version = Some(version);
        self
    }
}

#[expect(
    clippy::indexing_slicing,
    clippy::panic,
    reason = "runs at compile time"
)]
pub(super) const fn key_leaves<const N: usize>(entries: &[Item]) -> [&'static Leaf; N] {
    let (mut keys, mut index) = ([&super::DESCRIPTION; N], 0);
    while index < N {
        let Item::Leaf(key) = entries[index] else {
            panic!("the key of a list must be a leaf");
        };
        keys[index] = key;
        index += 1;
    }
    keys
}

/// The items that `entry` stands for: those of a group, or else itself.
const fn expand(entry: &Item) -> &[Item] {
    match entry {
        Item::Branch(Branch { name, items, .. }) if name.is_empty() => items,
        Item::Branch(_) | Item::Leaf(_) => core::slice::from_ref(entry),
    }
}

pub(super) const fn expanded_len(mut entries: &[Item]) -> usize {
    let mut len = 0;
    while let [entry, rest @ ..] = entries {
        len += expand(entry).len();
        entries = rest;
    }
    len
}

pub(super) const fn expand_groups<const N: usize>(mut entries: &[Item]) -> [Item; N] {
    let mut items = [Item::Leaf(&super::DESCRIPTION); N];
    let mut free = items.as_mut_slice();
    while let [entry, rest @ ..] = entries {
        let (next, after) = free.split_at_mut(expand(entry).len());
        next.copy_from_slice(expand(entry));
        (free, entries) = (after, rest);
    }
    items
}
