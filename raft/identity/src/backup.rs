//! The file that `tandem backup` writes.
//!
//! ```text
//! tandem-backup 1 <SHA-256 of the rest, in hex>
//! { "<file name>": "<text>", … }
//! ```

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};

const MAGIC: &str = "tandem-backup ";
const FORMAT_VERSION: u32 = 1;

/// Size limit of a backup: the largest configuration, escaped, and the keys.
pub const MAX_BACKUP_BYTES: usize = 8 * types::MAX_CONFIGURATION_BYTES;

/// The files in a backup: the text of each, keyed by file name without a directory.
pub type BackupFiles = BTreeMap<String, String>;

/// Why a backup is refused.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum BackupError {
    /// The file does not start with the backup header.
    #[error("it is not a file written by 'tandem backup'")]
    NotABackup,
    /// The backup has this format version, which this build does not support.
    #[error("it has backup format {0}, and this build reads format {FORMAT_VERSION}")]
    UnsupportedVersion(u32),
    /// The checksum does not match, or the content is malformed.
    #[error("it is truncated or damaged")]
    Damaged,
}

/// The text of a backup of `files`.
pub fn encode(files: &BackupFiles) -> String {
    let object: serde_json::Value = files
        .iter()
        .map(|(name, text)| (name, text.as_str()))
        .collect();
    let body = format!("{object:#}\n");
    format!("{MAGIC}{FORMAT_VERSION} {}\n{body}", checksum(&body))
}

/// Verifies and reads a backup.
pub fn decode(text: &str) -> Result<BackupFiles, BackupError> {
    // A transfer in text mode may have changed the line endings. JSON escapes those inside the files.
    let text = text.replace("\r\n", "\n");
    let rest = text.strip_prefix(MAGIC).ok_or(BackupError::NotABackup)?;
    let (version, rest) = rest.split_once(' ').ok_or(BackupError::Damaged)?;
    let version = version.parse().map_err(|_| BackupError::Damaged)?;
    if version != FORMAT_VERSION {
        return Err(BackupError::UnsupportedVersion(version));
    }
    rest.split_once('\n')
        .filter(|(sum, body)| *sum == checksum(body))
        .and_then(|(_, body)| serde_json::from_str::<BackupFiles>(body).ok())
        .filter(|files| files.keys().all(|name| is_plain_file_name(name)))
        .ok_or(BackupError::Damaged)
}

fn checksum(body: &str) -> String {
    HEXLOWER.encode(digest(&SHA256, body.as_bytes()).as_ref())
}

/// Whether `name` stays inside the directory that it is joined to.
fn is_plain_file_name(name: &str) -> bool {
    name.starts_with(char::is_alphanumeric) && !name.contains(['/', '\0'])
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn backup_round_trips_and_any_truncation_is_refused(files in btree_map("[a-z]{1,8}", "(?s).{0,40}", 0..4), cut: Index) {
            let text = encode(&files);
            prop_assert_eq!(decode(&text.replace('\n', "\r\n")), Ok(files.clone()));
            prop_assert_eq!(decode(&text), Ok(files));
            prop_assert!(decode(&text[..text.floor_char_boundary(cut.index(text.len()))]).is_err());
        }
    }

    #[test]
    fn backup_with_altered_content_a_path_as_name_or_a_newer_format_is_refused() {
        let one = |name: &str| encode(&BackupFiles::from([(name.to_owned(), "secret".to_owned())]));
        for text in [
            one("key").replace("secret", "sacred"),
            one(".."),
            one("api-/../x"),
        ] {
            assert_eq!(decode(&text), Err(BackupError::Damaged));
        }
        assert_eq!(
            decode("tandem-backup 2 x\n"),
            Err(BackupError::UnsupportedVersion(2))
        );
    }
}
