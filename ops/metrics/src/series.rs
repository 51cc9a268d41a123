//! Identifies a time series by its metric and label values.

use serde::{Deserialize, Serialize};

/// One series. It names its metric by path, so that it outlives versions that have other metrics.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Series {
    /// Such as `/stats/process/thread/cpu/usage`.
    pub metric: String,
    /// In the order in which the registry has the labels.
    pub labels: Vec<String>,
}

/// A series ID, stable across nodes and restarts. The probability of a collision among 20,000 series is 1 in
/// 10^11.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct SeriesId(pub u64);

impl Series {
    /// FNV-1a of its words, each ended by a byte that UTF-8 does not have.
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
    fn it_matters_where_one_label_ends() {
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
