//! Measures the forwarding cost of a competing load. Machine speed drifts within seconds by more than any
//! target, so the load is toggled under constant traffic and each 200 ms with it is compared with the idle
//! intervals before and after.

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
///
/// Of the sums: the mean of each turn's share would be the lower the more the rates scatter.
pub(super) fn cost(turns: impl Iterator<Item = [f64; 2]>) -> Option<(f64, f64)> {
    let all: Vec<_> = turns.collect();
    let count = f64::from(u32::try_from(all.len()).ok().filter(|it| *it > 1)?);
    let [calm, disturbed] = all.iter().fold([0.0; 2], |[a, b], [c, d]| [a + c, b + d]);
    let left = disturbed / calm;
    let squares = all
        .iter()
        .map(|[calm, disturbed]| (disturbed - left * calm).powi(2));
    let error = (squares.sum::<f64>() * count / (count - 1.0)).sqrt() / calm;
    Some((100.0 * (1.0 - left), 200.0 * error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scatter_is_doubt_and_no_gain() {
        let turns = [[90.0, 110.0], [110.0, 90.0]].into_iter().cycle().take(400);
        let (found, doubt) = cost(turns).unwrap();
        assert!(
            found.abs() < 1e-9 && (doubt - 2.0).abs() < 0.01,
            "{found} {doubt}"
        );
    }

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
