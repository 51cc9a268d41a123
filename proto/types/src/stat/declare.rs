//! The macros that declare metrics and their families.

/// Declares an enum for each list of metrics. A row has the variant, the kind, the name, the unit and the help.
macro_rules! metrics {
    ($($list:ident { $($variant:ident = $kind:ident($name:literal, $unit:literal, $help:literal);)* })*) => {$(
        /// The metrics of one [`MetricFamily`](super::MetricFamily).
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        pub enum $list {
            $(#[doc = concat!("The metric `", $name, "`.")] $variant,)*
        }

        impl $list {
            pub(super) const INFOS: &[super::MetricInfo] = &[$(super::$kind($name, $unit, $help)),*];
        }

        impl super::MetricName for $list {
            fn info(self) -> &'static super::MetricInfo {
                match self {
                    $(Self::$variant => const { &super::$kind($name, $unit, $help) },)*
                }
            }
        }
    )*};
}

/// Declares `MetricFamily`. A row has the variant, the path, the title, the labels and the list of metrics.
macro_rules! families {
    ($($variant:ident: $path:literal, $title:literal, $labels:tt, $list:ident;)*) => {
        /// A group of metrics that are sampled together and have the same labels.
        #[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
        pub enum MetricFamily {
            $(#[doc = concat!("The metrics below `", $path, "`.")] $variant,)*
        }

        impl MetricFamily {
            /// All metric families.
            pub const ALL: [Self; [$($path),*].len()] = [$(Self::$variant),*];

            /// The family's path, title, labels and metrics.
            pub const fn info(self) -> &'static MetricFamilyInfo {
                match self {
                    $(Self::$variant => &MetricFamilyInfo {
                        path: $path,
                        title: $title,
                        label_names: &$labels,
                        metrics: $list::INFOS,
                    },)*
                }
            }
        }
    };
}

pub(super) use {families, metrics};
