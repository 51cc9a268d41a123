//! Identifies a time series by its metric and label values.

use serde::{Deserialize, Serialize};

/// Identifies a time series. The metric is named by its path, which stays valid across versions with different sets of
/// metrics.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Series {
    /// The path of the metric, such as `/stats/process/thread/cpu/usage`.
    pub metric: String,
    /// The label values, in the order in which the metric registry defines the labels.
    pub labels: Vec<String>,
}

/// A series ID, stable across nodes and restarts. The probability of a collision among 20,000 series is 1 in
/// 10^11.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct SeriesId(pub u64);

impl Series {
    /// The FNV-1a hash of the metric path and label values, each terminated by 0xff, which never occurs in UTF-8.
    pub fn id(&self) -> SeriesId {
        let words = [&self.metric].into_iter().chain(&self.labels);
        let bytes = words.flat_map(|word| word.bytes().chain([0xff]));
        SeriesId(bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_id_depends_on_label_boundaries() {
        let id = |labels: [&str; 2]| {
            Series {
                metric: "m".into(),
                labels: labels.map(Into::into).into(),
            }
            .id()
        };
        assert_ne!(id(["ab", "c"]), id(["a", "bc"]));
    }
}
