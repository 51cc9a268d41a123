//! A file that holds one number and is replaced atomically.

use std::io;
use std::path::Path;

use super::files;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum StoredNumber {
    Missing,
    /// The file is truncated, or does not contain a number.
    Damaged,
    Value(u64),
}

pub(super) fn write_number(file: &Path, number: u64) -> io::Result<()> {
    files::replace_atomically(file, format!("{number}\n").as_bytes())
}

pub(super) fn read_number(file: &Path) -> io::Result<StoredNumber> {
    let text = match runtime::files::read(file) {
        Ok(text) => text,
        Err(error) if error.source.kind() == io::ErrorKind::NotFound => {
            return Ok(StoredNumber::Missing);
        }
        Err(error) if error.source.kind() == io::ErrorKind::InvalidData => String::new(),
        Err(error) => return Err(error.source),
    };
    // A truncated number would parse as a different one, so require the final newline.
    let number = text.strip_suffix('\n').and_then(|text| text.parse().ok());
    Ok(number.map_or(StoredNumber::Damaged, StoredNumber::Value))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn number_file_round_trips_and_a_truncated_one_reads_as_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("number");
        assert_eq!(read_number(&file).unwrap(), StoredNumber::Missing);
        write_number(&file, 41).unwrap();
        write_number(&file, 42).unwrap();
        assert_eq!(read_number(&file).unwrap(), StoredNumber::Value(42));
        for damaged in [&b"42"[..], b"", b"x\n", &[0xff, 0xfe, b'\n']] {
            fs::write(&file, damaged).unwrap();
            assert_eq!(
                read_number(&file).unwrap(),
                StoredNumber::Damaged,
                "{damaged:?}"
            );
        }
    }
}
