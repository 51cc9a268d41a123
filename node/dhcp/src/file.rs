//! The lease file: a magic string, a version byte, the table and its timers in postcard, and a
//! CRC-32 of all that. Older builds write no timers, and ignore them.

use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use nix::unistd::{AccessFlags, access};
use runtime::files::{self, ReadAccess};
use serde::{Deserialize, Serialize};

use crate::table::PersistentLeases;
use crate::time::{MAX_PLAUSIBLE_LEASE_SPAN_MS, Now, RemainingTimes};

const MAGIC: &[u8] = b"tandem-leases";
const FORMAT_VERSION: u8 = 1;

/// The time since the machine's boot, which measures how long a restarted process was stopped.
#[derive(Deserialize, Serialize)]
pub(crate) struct Uptime {
    boot_id: String,
    ms: u64,
}

impl Uptime {
    pub(crate) fn read() -> Option<Self> {
        let text = std::fs::read_to_string("/proc/uptime").ok()?;
        let hundredths: u64 = text.split(' ').next()?.replace('.', "").parse().ok()?;
        Some(Self {
            boot_id: std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?,
            ms: hundredths * 10,
        })
    }
}

/// The wall clock, the uptime and the remaining time of each lease when the lease file was written.
#[derive(Default, Deserialize, Serialize)]
struct SavedLeaseTimers {
    unix_ms: u64,
    uptime: Option<Uptime>,
    server_leases: RemainingTimes,
    client_leases: RemainingTimes,
}

impl SavedLeaseTimers {
    /// Restarts the lease timers in `durable`, minus the time since the file was written.
    ///
    /// A lease that the DHCP server granted must not end early, so only time that has certainly passed is subtracted. A
    /// lease that the DHCP client holds must not end late, so the time that passed on the wall clock also counts, if it
    /// is plausible.
    fn restore(self, durable: &mut PersistentLeases, now: Now, uptime: Option<Uptime>) {
        let uptimes = self.uptime.zip(uptime);
        let same_boot = uptimes.filter(|(old, new)| old.boot_id == new.boot_id);
        let certain_ms = same_boot.map_or(0, |(old, new)| new.ms.saturating_sub(old.ms));
        let wall_ms = now.unix_ms.checked_sub(self.unix_ms);
        let wall_ms = wall_ms
            .filter(|it| *it < MAX_PLAUSIBLE_LEASE_SPAN_MS)
            .unwrap_or(0);
        let before = |ms| Now {
            monotonic_ms: now.monotonic_ms.saturating_sub(ms),
            ..now
        };
        self.server_leases
            .restore_timers(durable.server_lease_timers(), before(certain_ms));
        let likely = before(certain_ms.max(wall_ms));
        self.client_leases
            .restore_timers(durable.client_lease_timers(), likely);
    }
}

pub(crate) fn encode(
    durable: &mut PersistentLeases,
    now: Now,
    uptime: Option<Uptime>,
) -> io::Result<Vec<u8>> {
    let timers = SavedLeaseTimers {
        unix_ms: now.unix_ms,
        uptime,
        server_leases: RemainingTimes::from_timers(durable.server_lease_timers(), now.monotonic_ms),
        client_leases: RemainingTimes::from_timers(durable.client_lease_timers(), now.monotonic_ms),
    };
    let mut bytes = [MAGIC, &[FORMAT_VERSION]].concat();
    postcard::to_extend(&(&*durable, timers), &mut bytes).map_err(io::Error::other)?;
    durable.write_client_details(&mut bytes)?;
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    Ok(bytes)
}

pub(crate) fn decode(
    bytes: &[u8],
    now: Now,
    uptime: Option<Uptime>,
) -> io::Result<PersistentLeases> {
    let intact = bytes
        .split_last_chunk()
        .filter(|(body, sum)| crc32fast::hash(body).to_be_bytes() == **sum);
    let (mut durable, rest): (PersistentLeases, _) =
        match intact.and_then(|(body, _)| body.strip_prefix(MAGIC)) {
            Some([FORMAT_VERSION, table @ ..]) => {
                postcard::take_from_bytes(table).map_err(io::Error::other)
            }
            Some([version, ..]) => Err(io::Error::other(format!(
                "format version {version} is not supported"
            ))),
            Some([]) | None => Err(io::Error::new(
                ErrorKind::InvalidData,
                "the checksum is wrong",
            )),
        }?;
    let timers = if rest.is_empty() {
        SavedLeaseTimers {
            unix_ms: now.unix_ms,
            ..SavedLeaseTimers::default()
        }
    } else {
        let (timers, rest) = postcard::take_from_bytes(rest).map_err(io::Error::other)?;
        durable.read_client_details(rest)?;
        timers
    };
    timers.restore(&mut durable, now, uptime);
    Ok(durable)
}

/// Reads the lease file at `path`. If it is damaged, a copy is kept beside it.
pub(crate) fn read(path: &Path, now: Now) -> io::Result<PersistentLeases> {
    let result = decode(&std::fs::read(path)?, now, Uptime::read());
    if result.as_ref().is_err_and(is_missing_or_corrupt) {
        keep_damaged_copy(path);
    }
    result
}

/// Links the lease file as `dhcp.damaged`, so that its contents outlast the next write. A link needs no disk space.
fn keep_damaged_copy(path: &Path) {
    let copy = path.with_extension("damaged");
    let _may_be_absent = std::fs::remove_file(&copy);
    if let Err(error) = std::fs::hard_link(path, &copy) {
        tracing::warn!(%error, file = %copy.display(), "cannot keep the damaged DHCP lease file");
    }
}

/// Whether an error of [`read`] means that the lease file is missing or corrupt, so that it may be overwritten.
pub(crate) fn is_missing_or_corrupt(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData)
}

/// Whether the last write of the lease file may have failed: its temporary file remains, or the disk is read-only.
pub(crate) fn last_write_may_have_failed(path: &Path) -> bool {
    path.with_extension("new").exists()
        || access(&path.with_file_name("."), AccessFlags::W_OK).is_err()
}

/// Replaces the lease file at `path` atomically and syncs it.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("new");
    // `last_write_may_have_failed` relies on the temporary file that a failed write leaves.
    files::recreate_and_sync(&temporary, ReadAccess::Owner, |file| file.write_all(bytes))?;
    Ok(files::rename(&temporary, path)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{Host, LeaseTable};

    const LEASED_ADDRESS: std::net::Ipv4Addr = std::net::Ipv4Addr::new(192, 0, 2, 9);
    const FILE_WITHOUT_TIMERS: &[u8] = b"tandem-leases\x01\0\x01\xc0\0\x02\x09\x05\x01\x07\x02\x02\x02\x02\x02\x02\x01a\x06\0\0\0\0\0\x01\xc0\0\x02\x09\0\0";

    fn table_with_one_lease(now: Now, lease_ms: u64) -> PersistentLeases {
        let mut table = LeaseTable::new(PersistentLeases::default(), 0);
        let host = Host {
            id: vec![7],
            mac: types::MacAddr([2; 6]),
            name: "a".into(),
        };
        table.grant(LEASED_ADDRESS, &host, now, lease_ms);
        table.unsaved_leases().unwrap().clone()
    }

    fn decoded_expiry_ms(bytes: &[u8], now: Now, uptime: Option<Uptime>) -> u64 {
        LeaseTable::new(decode(bytes, now, uptime).unwrap(), 0)
            .get(LEASED_ADDRESS)
            .unwrap()
            .ends_ms()
    }

    #[test]
    fn lease_file_encoding_is_stable_and_bit_flips_and_truncation_are_detected() {
        let now = Now::at(5);
        let mut durable = table_with_one_lease(now, 1);
        let bytes = encode(&mut durable, now, None).unwrap();
        let body = &bytes[..bytes.len() - 4];
        assert_eq!(
            body,
            [FILE_WITHOUT_TIMERS, b"\x05\0\x03\x02\x09\x09\0"].concat()
        );
        assert_eq!(decode(&bytes, now, None).unwrap(), durable);
        // A build without timers reads the file this way.
        assert_eq!(postcard::from_bytes(&body[MAGIC.len() + 1..]), Ok(durable));
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            for bytes in [&damaged, &bytes[..bit / 8]] {
                assert!(is_missing_or_corrupt(
                    &decode(bytes, now, None).unwrap_err()
                ));
            }
        }
    }

    #[test]
    fn leases_in_a_file_without_timers_expire_by_the_wall_clock() {
        let bytes = [
            FILE_WITHOUT_TIMERS,
            &crc32fast::hash(FILE_WITHOUT_TIMERS).to_be_bytes(),
        ]
        .concat();
        assert_eq!(
            decoded_expiry_ms(
                &bytes,
                Now {
                    monotonic_ms: 100,
                    unix_ms: 2
                },
                None
            ),
            104
        );
    }

    #[test]
    fn reloaded_lease_ages_by_uptime_of_the_same_boot_and_not_by_wall_clock() {
        let uptime = |id: &str, ms| {
            Some(Uptime {
                boot_id: id.to_owned(),
                ms,
            })
        };
        let then = Now::at(1 << 40);
        let bytes = encode(&mut table_with_one_lease(then, 900), then, uptime("a", 100)).unwrap();
        for unix_ms in [0, then.unix_ms + 3_600_000, 1 << 41] {
            let now = Now {
                monotonic_ms: 5_000,
                unix_ms,
            };
            assert_eq!(decoded_expiry_ms(&bytes, now, uptime("a", 300)), 5_700);
            assert_eq!(decoded_expiry_ms(&bytes, now, uptime("b", 300)), 5_900);
        }
    }
}
