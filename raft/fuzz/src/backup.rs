//! Backup files: any text round-trips as content, and an accepted file has no path in a name.

use identity::backup::{BackupFiles, decode, encode};

/// Fuzzes the encoding and decoding of backup files with one input.
pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data).into_owned();
    if let Ok(files) = decode(&text) {
        assert!(files.keys().all(|name| !name.contains('/')));
    }
    let files = BackupFiles::from([("file".to_owned(), text)]);
    assert_eq!(decode(&encode(&files)), Ok(files));
}
