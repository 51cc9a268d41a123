//! After file corruption, a store has all acknowledged writes or is reported as damaged.

use std::fs;
use std::path::{Path, PathBuf};

use raft_state::Incarnation;

use super::{
    STORE_KINDS, SeededRng, copy_dir_recursively, list_sorted, put_blank_entry,
    temp_dir_preferring_tmpfs,
};
use crate::error::{StartError, StoreError};
use crate::plan::StoreKind;
use crate::store::DiskStore;
use crate::store::keyspace::KvStore;
use crate::store::recovery::open_or_replace_damaged_store;

const INCARNATION: Incarnation = Incarnation(7);
/// Maximum number of offsets per file at which each kind of damage is applied.
const MAX_DAMAGED_OFFSETS_PER_FILE: usize = 40;
const PAGE_BYTES: usize = 4096;

type StoredEntries = Vec<(u64, Vec<u8>)>;

/// Creates a store with 150 entries at `path`, and a copy of an earlier state at `older`. Returns the entries.
fn populate_store(path: &Path, older: &Path, kind: StoreKind) -> StoredEntries {
    let (mut store, _) = open_or_replace_damaged_store(path, kind, INCARNATION, true).unwrap();
    for index in 0..150 {
        store.write(&[put_blank_entry(index)]).unwrap();
        if index % 3 == 0 {
            store.sync().unwrap();
        }
        if index == 100 {
            store.sync().unwrap();
            copy_dir_recursively(path, older);
        }
    }
    store.sync().unwrap();
    store.log_entries().unwrap()
}

/// One way to damage a file.
enum Damage {
    Truncate(usize),
    ZeroPage(usize),
    FlipBit(usize),
    CopyFirstPageTo(usize),
    RandomizePage(usize),
    AppendGarbage,
    Remove,
    ReplaceWithOlder(PathBuf),
}

impl Damage {
    fn cases_for_file(bytes: &[u8], older: &Path) -> Vec<Self> {
        // Most of a file may be zeroes, and damage there tests little.
        let pages = bytes.chunks(PAGE_BYTES).enumerate();
        let used = pages.filter(|(_, page)| page.iter().any(|byte| *byte != 0));
        let used: Vec<usize> = used.map(|(number, _)| number * PAGE_BYTES).collect();
        let length = bytes.len();
        let pages = || {
            used.iter()
                .step_by(used.len().div_ceil(MAX_DAMAGED_OFFSETS_PER_FILE))
                .copied()
        };
        let places = || {
            let within = pages().zip((0..).map(|number| number * 331 % PAGE_BYTES));
            within.map(|(page, at)| (page + at).min(length - 1))
        };
        let mut all = vec![Self::AppendGarbage, Self::Remove];
        if older.exists() {
            all.push(Self::ReplaceWithOlder(older.to_owned()));
        }
        all.extend(places().map(Self::Truncate));
        all.extend(places().map(Self::FlipBit));
        // The first bytes hold the header that describes the rest of the file.
        all.extend(
            (0..MAX_DAMAGED_OFFSETS_PER_FILE * 8)
                .filter(|at| *at < length)
                .map(Self::FlipBit),
        );
        all.extend(pages().map(Self::ZeroPage));
        all.extend(pages().map(Self::CopyFirstPageTo));
        all.extend(pages().map(Self::RandomizePage));
        all
    }

    fn apply(&self, file: &Path) {
        if matches!(self, Self::Remove) {
            return fs::remove_file(file).unwrap();
        }
        let mut bytes = fs::read(file).unwrap();
        let page = |at: usize, length: usize| at..(at + PAGE_BYTES).min(length);
        let length = bytes.len();
        match self {
            Self::Truncate(at) => bytes.truncate(*at),
            Self::ZeroPage(at) => bytes[page(*at, length)].fill(0),
            Self::FlipBit(at) => bytes[*at] ^= 0x40,
            Self::RandomizePage(at) => {
                let range = page(*at, length);
                let noise = SeededRng(99).random_bytes(u64::try_from(range.len()).unwrap());
                bytes[range].copy_from_slice(&noise);
            }
            Self::CopyFirstPageTo(at) => {
                let range = page(*at, length);
                let other = fs::read(file).unwrap()[..range.len()].to_vec();
                bytes[range].copy_from_slice(&other);
            }
            Self::AppendGarbage => bytes.extend([0x5a; 10_000]),
            Self::ReplaceWithOlder(from) => bytes = fs::read(from).unwrap(),
            Self::Remove => {}
        }
        fs::write(file, bytes).unwrap();
    }
}

fn describe_damage(damage: &Damage) -> String {
    match damage {
        Damage::Truncate(at) => format!("cut at {at}"),
        Damage::ZeroPage(at) => format!("zeroes at {at}"),
        Damage::FlipBit(at) => format!("flipped at {at}"),
        Damage::CopyFirstPageTo(at) => format!("first page at {at}"),
        Damage::RandomizePage(at) => format!("noise at {at}"),
        Damage::AppendGarbage => "appended".to_owned(),
        Damage::Remove => "removed".to_owned(),
        Damage::ReplaceWithOlder(_) => "older".to_owned(),
    }
}

/// Opens a corrupted store and returns whether it is reported as damaged. Panics unless it is either reported or has
/// its original content.
fn is_reported_damaged(path: &Path, kind: StoreKind, intact: &StoredEntries, what: &str) -> bool {
    match open_or_replace_damaged_store(path, kind, Incarnation(8), true) {
        Ok((store, recovered)) => {
            assert!(store.log_entries().unwrap() == *intact, "{what}: accepted");
            assert_eq!(recovered.initialized_by, Some(INCARNATION), "{what}");
            false
        }
        Err(StartError::OnlyStoreDamaged {
            path: named,
            source: StoreError::Damaged { reason, .. },
        }) => {
            assert!(named == path && !reason.is_empty(), "{what}");
            assert_blames_no_version_or_bug(&reason, what);
            true
        }
        Err(other) => panic!("{what}: {other:?}"),
    }
}

/// Asserts that `reason` does not blame the software version or a bug, which would mislead an operator whose file was
/// overwritten.
fn assert_blames_no_version_or_bug(reason: &str, what: &str) {
    let lower = reason.to_lowercase();
    for misleading in ["version", "upgrade", "backtrace", "bug"] {
        assert!(!lower.contains(misleading), "{what}: {reason}");
    }
}

fn check_all_damage_kinds(kind: StoreKind) {
    let directory = temp_dir_preferring_tmpfs();
    let (live, older) = (
        directory.path().join("live"),
        directory.path().join("older"),
    );
    let intact = populate_store(&live, &older, kind);
    let mut refused = 0;
    let mut tried = 0;
    for file in list_sorted(&live).into_iter().filter(|path| path.is_file()) {
        let name = file.file_name().unwrap();
        let bytes = fs::read(&file).unwrap();
        for damage in Damage::cases_for_file(&bytes, &older.join(name)) {
            let what = format!("{kind:?}: {} {}", name.display(), describe_damage(&damage));
            let copied = directory.path().join("copied");
            copy_dir_recursively(&live, &copied);
            damage.apply(&copied.join(name));
            refused += usize::from(is_reported_damaged(&copied, kind, &intact, &what));
            tried += 1;
            fs::remove_dir_all(&copied).unwrap();
        }
    }
    println!("{kind:?}: {refused} of {tried} refused");
    assert!(tried > 400 && refused > 100, "{refused} of {tried}");
}

#[test]
fn corruption_of_sled_files_is_detected_or_harmless() {
    check_all_damage_kinds(StoreKind::Sled);
}

#[test]
fn corruption_of_the_redb_file_is_detected_or_harmless() {
    check_all_damage_kinds(StoreKind::Redb);
}

/// Checks that a corrupt sled `conf` file is reported as damage. It holds sled's format version, so corruption can look
/// like a version mismatch.
#[test]
fn overwritten_sled_settings_are_reported_as_damage() {
    let directory = temp_dir_preferring_tmpfs();
    let (live, older) = (
        directory.path().join("live"),
        directory.path().join("older"),
    );
    populate_store(&live, &older, StoreKind::Sled);
    let settings = live.join("conf");
    let intact = fs::read(&settings).unwrap();
    let number = b"version: 0.";
    let place = intact.windows(number.len()).position(|at| at == number);
    let mut other = intact.clone();
    other[place.unwrap() + number.len()] = b'9';
    for bytes in [other, vec![0xff; 40]] {
        fs::write(&settings, bytes).unwrap();
        let error =
            open_or_replace_damaged_store(&live, StoreKind::Sled, INCARNATION, true).unwrap_err();
        let StartError::OnlyStoreDamaged { source, .. } = error else {
            panic!("{error:?}");
        };
        let text = source.to_string();
        assert_blames_no_version_or_bug(&text, "settings");
        assert!(text.contains("its settings are corrupt"), "{text}");
    }
    fs::write(&settings, intact).unwrap();
    assert!(open_or_replace_damaged_store(&live, StoreKind::Sled, INCARNATION, true).is_ok());
}

#[test]
fn damaged_store_of_a_node_with_peers_is_quarantined_under_a_unique_name() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let quarantined =
            ["store.damaged", "store.damaged-2"].map(|name| directory.path().join(name));
        for (incarnation, quarantined) in (8..).zip(&quarantined) {
            populate_store(&path, &directory.path().join("older"), kind);
            fs::remove_file(path.join("watermark")).unwrap();
            let kept: Vec<_> = list_sorted(&path)
                .iter()
                .map(fs::read)
                .map(Result::ok)
                .collect();

            let (store, recovered) =
                open_or_replace_damaged_store(&path, kind, Incarnation(incarnation), false)
                    .unwrap();

            assert_eq!(store.log_entries().unwrap(), []);
            assert_eq!(recovered.initialized_by, Some(Incarnation(incarnation)));
            let found: Vec<_> = list_sorted(quarantined)
                .iter()
                .map(fs::read)
                .map(Result::ok)
                .collect();
            assert!(found == kept, "{kind:?}");
            drop(store);
            fs::remove_dir_all(&path).unwrap();
            fs::remove_dir_all(directory.path().join("older")).unwrap();
        }
    }
}

#[test]
fn damaged_store_of_the_only_node_is_untouched_and_the_error_names_the_remedy() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        populate_store(&path, &directory.path().join("older"), kind);
        fs::write(path.join("watermark"), "nothing").unwrap();

        let error = open_or_replace_damaged_store(&path, kind, INCARNATION, true).unwrap_err();

        let text = error.to_string();
        assert!(
            text.contains("restore the data directory from a backup, or create a new cluster"),
            "{text}"
        );
        assert!(path.join("watermark").exists());
        assert!(!directory.path().join("store.damaged").exists());
        // The operator moves the store away manually.
        fs::rename(&path, directory.path().join("away")).unwrap();
        assert!(
            DiskStore::open(&path, kind)
                .unwrap()
                .log_entries()
                .unwrap()
                .is_empty()
        );
    }
}
