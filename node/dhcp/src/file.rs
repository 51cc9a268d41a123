//! The lease file: a magic string, a version byte, the table in postcard, and a CRC-32 of all that.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use crate::table::Durable;

const MAGIC: &[u8] = b"tandem-leases";
const VERSION: u8 = 1;

pub(crate) fn encode(durable: &Durable) -> io::Result<Vec<u8>> {
    let mut bytes =
        postcard::to_extend(durable, [MAGIC, &[VERSION]].concat()).map_err(io::Error::other)?;
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    Ok(bytes)
}

pub(crate) fn decode(bytes: &[u8]) -> io::Result<Durable> {
    let intact = bytes
        .split_last_chunk()
        .filter(|(body, sum)| crc32fast::hash(body).to_be_bytes() == **sum);
    match intact.and_then(|(body, _)| body.strip_prefix(MAGIC)) {
        Some([VERSION, table @ ..]) => postcard::from_bytes(table).map_err(io::Error::other),
        Some([version, ..]) => Err(io::Error::other(format!(
            "format version {version} is not supported"
        ))),
        Some([]) | None => Err(io::Error::other("the checksum is wrong")),
    }
}

/// Replaces the file atomically and syncs it.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(temporary, path)?;
    File::open(path.with_file_name("."))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{Host, Table};

    #[test]
    fn the_format_is_fixed_and_all_damage_is_detected() {
        let mut table = Table::new(Durable::default(), 0);
        let host = Host {
            id: vec![7],
            mac: types::MacAddr([2; 6]),
            name: "a".into(),
        };
        table.grant([192, 0, 2, 9].into(), &host, 5, 6);
        let bytes = encode(table.unsaved().unwrap()).unwrap();
        let expected = b"tandem-leases\x01\0\x01\xc0\0\x02\x09\x05\x01\x07\x02\x02\x02\x02\x02\x02\x01a\x06\0\0\0\0\0\x01\xc0\0\x02\x09\0\0";
        assert_eq!(&bytes[..bytes.len() - 4], expected);
        assert_eq!(decode(&bytes).ok().as_ref(), table.unsaved());
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&damaged).is_err() && decode(&bytes[..bit / 8]).is_err());
        }
    }
}
