//! Formats byte counts in binary units.

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// Formats `bytes` as in `15.9 MiB` or `42.0 GiB`. Rounds down, so that a size is never overstated.
pub(crate) fn format_size(bytes: u64) -> String {
    let (unit, word) = if bytes < MIB {
        (KIB, "KiB")
    } else if bytes < 10 * GIB {
        (MIB, "MiB")
    } else {
        (GIB, "GiB")
    };
    let tenths = u128::from(bytes) * 10 / u128::from(unit);
    format!("{}.{} {word}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_use_binary_units_and_round_down() {
        let sizes = [
            420,
            16 * MIB - 1,
            16 * MIB,
            10 * GIB - 1,
            10 * GIB,
            u64::MAX,
        ]
        .map(format_size);
        let expected = [
            "0.4 KiB",
            "15.9 MiB",
            "16.0 MiB",
            "10239.9 MiB",
            "10.0 GiB",
            "17179869183.9 GiB",
        ];
        assert_eq!(sizes, expected);
    }
}
