//! Expands the list of features in `lib.rs`.

/// The result of a feature's `start`, which may or may not be able to fail.
pub(crate) trait Started<F> {
    fn into_result(self) -> anyhow::Result<F>;
}

impl<F> Started<F> for F {
    fn into_result(self) -> anyhow::Result<F> {
        Ok(self)
    }
}

impl<F> Started<F> for anyhow::Result<F> {
    fn into_result(self) -> anyhow::Result<F> {
        self
    }
}

/// Declares `Features` and the macro `with_feature_calls`. The caller passes `$`, which that macro needs.
macro_rules! features {
    (
        |$setup:ident, $inputs:ident| $dollar:tt
        $($name:ident: $handle:ty = start($($argument:expr),*) $(answers [$($request:ident),*])?;)*
    ) => {
        /// The handles of all features.
        pub struct Features {
            $(pub $name: $handle,)*
        }

        impl Features {
            pub fn start($setup: &mut Setup<'_>, $inputs: Inputs) -> anyhow::Result<Self> {
                $(let $name = registry::Started::<$handle>::into_result(<$handle>::start($setup, $($argument),*))?;)*
                Ok(Self { $($name),* })
            }

            pub fn iter(&self) -> impl Iterator<Item = &dyn Feature> {
                [$(&self.$name as &dyn Feature),*].into_iter()
            }
        }

        /// Invokes the macro `$callback` with each API request that a feature answers, and the field of that feature.
        #[macro_export]
        macro_rules! with_feature_calls {
            ($dollar callback:ident) => {
                $dollar callback! { $($($($request $name)*)?)* }
            };
        }
    };
}

pub(crate) use features;
