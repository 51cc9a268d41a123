//! What a disturbance costs forwarding. A machine's speed drifts by more than any bar, and within seconds. So the disturbance is
//! switched on and off all the time while the same packets go round, and each fifth of a second with it is held against the calm
//! on both sides.

/// Whether the slice with this number is one with the disturbance.
pub(super) const fn is_disturbed(slice: usize) -> bool {
    matches!(slice % 4, 1 | 2)
}

/// The rates of each turn: calm, and disturbed.
pub(super) fn of(slices: &[f64]) -> impl Iterator<Item = [f64; 2]> {
    let turns = slices.as_chunks::<4>().0.iter();
    turns.map(|[a, b, c, d]| [a.midpoint(*d), b.midpoint(*c)])
}

/// In percent, with two standard errors; `None` of fewer than two turns.
pub(super) fn cost(turns: impl Iterator<Item = [f64; 2]>) -> Option<(f64, f64)> {
    let all: Vec<_> = turns
        .map(|[calm, disturbed]| 100.0 * (1.0 - disturbed / calm))
        .collect();
    let count = f64::from(u32::try_from(all.len()).ok().filter(|it| *it > 1)?);
    let mean = all.iter().sum::<f64>() / count;
    let variance = all.iter().map(|it| (it - mean).powi(2)).sum::<f64>() / (count - 1.0);
    Some((mean, 2.0 * (variance / count).sqrt()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_drift_neither_hides_a_cost_nor_makes_one() {
        for share in [0.0, 0.05] {
            let rate = |slice: u8| {
                (1e3 - 5.0 * f64::from(slice))
                    * if is_disturbed(slice.into()) {
                        1.0 - share
                    } else {
                        1.0
                    }
            };
            let slices: Vec<_> = (0..42).map(rate).collect();
            let (found, doubt) = cost(of(&slices)).unwrap();
            assert!((found - 100.0 * share).abs() < 1e-9 && doubt < 1e-9);
        }
    }
}
