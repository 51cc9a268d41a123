//! A file that holds one number and is replaced atomically.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use super::files;

/// What a file says.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Number {
    /// There is no such file.
    Never,
    /// It was cut, or is none of ours.
    Damaged,
    Is(u64),
}

/// Keeps `number` in `file`, and returns when that is on the disk.
pub(super) fn keep(file: &Path, number: u64) -> io::Result<()> {
    let fresh = files::beside(file, "new");
    let mut written = File::create(&fresh)?;
    writeln!(written, "{number}")?;
    files::sync_file(&written, &fresh)?;
    fs::rename(&fresh, file)?;
    files::sync_name(file)
}

/// Reads what [`keep`] has written.
pub(super) fn read(file: &Path) -> io::Result<Number> {
    let text = match identity::files::read(file) {
        Ok(text) => text,
        Err(error) if error.source.kind() == io::ErrorKind::NotFound => return Ok(Number::Never),
        Err(error) if error.source.kind() == io::ErrorKind::InvalidData => String::new(),
        Err(error) => return Err(error.source),
    };
    // A torn number is another number; its end shows that it is whole.
    let number = text.strip_suffix('\n').and_then(|text| text.parse().ok());
    Ok(number.map_or(Number::Damaged, Number::Is))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_whole_or_not_believed() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("number");
        assert_eq!(read(&file).unwrap(), Number::Never);
        keep(&file, 41).unwrap();
        keep(&file, 42).unwrap();
        assert_eq!(read(&file).unwrap(), Number::Is(42));
        for damaged in [&b"42"[..], b"", b"x\n", &[0xff, 0xfe, b'\n']] {
            fs::write(&file, damaged).unwrap();
            assert_eq!(read(&file).unwrap(), Number::Damaged, "{damaged:?}");
        }
    }
}
