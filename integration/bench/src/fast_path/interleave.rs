//! Measures the forwarding cost of a competing load. Machine speed drifts within seconds by more than any
//! target, so the load is toggled under constant traffic and each 200 ms with it is compared with the idle
//! intervals before and after.

/// Whether the competing load runs during the time slice with index `slice`.
pub(super) const fn is_time_slice_under_load(slice: usize) -> bool {
    matches!(slice % 4, 1 | 2)
}

/// Reduces the forwarding rates of each group of four time slices to a pair of means: without and with the competing
/// load.
pub(super) fn unloaded_and_loaded_rates(slices: &[f64]) -> impl Iterator<Item = [f64; 2]> {
    let turns = slices.as_chunks::<4>().0.iter();
    turns.map(|[a, b, c, d]| [a.midpoint(*d), b.midpoint(*c)])
}

/// The forwarding rate lost to the competing load, and its margin of two standard errors, both in percent. Returns
/// `None` for fewer than two pairs of rates.
///
/// Uses the ratio of the sums, because the mean of the per-pair ratios is biased when the rates scatter.
pub(super) fn slowdown_and_margin_percent(
    turns: impl Iterator<Item = [f64; 2]>,
) -> Option<(f64, f64)> {
    let all: Vec<_> = turns.collect();
    let count = f64::from(u32::try_from(all.len()).ok().filter(|it| *it > 1)?);
    let [baseline, disturbed] = all.iter().fold([0.0; 2], |[a, b], [c, d]| [a + c, b + d]);
    let left = disturbed / baseline;
    let squares = all
        .iter()
        .map(|[baseline, disturbed]| (disturbed - left * baseline).powi(2));
    let error = (squares.sum::<f64>() * count / (count - 1.0)).sqrt() / baseline;
    Some((100.0 * (1.0 - left), 200.0 * error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn noisy_rates_widen_the_error_margin_without_biasing_the_measured_slowdown() {
        let turns = [[90.0, 110.0], [110.0, 90.0]].into_iter().cycle().take(400);
        let (found, margin) = slowdown_and_margin_percent(turns).unwrap();
        assert!(
            found.abs() < 1e-9 && (margin - 2.0).abs() < 0.01,
            "{found} {margin}"
        );
    }

    #[test]
    fn linear_drift_of_the_rate_does_not_affect_the_measured_slowdown() {
        for share in [0.0, 0.05] {
            let rate = |slice: u8| {
                (1e3 - 5.0 * f64::from(slice))
                    * if is_time_slice_under_load(slice.into()) {
                        1.0 - share
                    } else {
                        1.0
                    }
            };
            let slices: Vec<_> = (0..42).map(rate).collect();
            let (found, margin) =
                slowdown_and_margin_percent(unloaded_and_loaded_rates(&slices)).unwrap();
            assert!((found - 100.0 * share).abs() < 1e-9 && margin < 1e-9);
        }
    }
}
