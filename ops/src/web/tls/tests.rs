//! The self-signed certificate under wrong dates.

use super::*;

const NOW: u64 = 1_900_000_000;
const YEAR: u64 = 365 * 86_400;

fn boot(directory: &Path, unix_s: u64) -> Certificate {
    let own = SelfSigned::new(directory, [192, 0, 2, 1].into(), "a".to_owned());
    let pem = own.load(unix_s).unwrap();
    assert!(pem.ends_with(&std::fs::read(own.file.with_extension("crt")).unwrap()));
    Certificate {
        own: Some(own),
        ..Certificate::of(&pem, (PathBuf::new(), Vec::new())).unwrap()
    }
}

#[test]
fn the_pinned_certificate_returns_with_the_right_date() {
    let directory = tempfile::tempdir().unwrap();
    let boot = |unix_s| boot(directory.path(), unix_s);
    let pinned = boot(NOW).leaf;
    assert_eq!(boot(0).leaf, pinned);
    for wrong in [NOW + 2 * YEAR, NOW - YEAR, NOW + 11 * YEAR] {
        assert_ne!(boot(wrong).leaf, pinned);
    }
    assert_eq!(boot(NOW).leaf, pinned);
    let mut running = boot(NOW + 2 * YEAR);
    running.renew_if_invalid(NOW, Instant::START).unwrap();
    assert_eq!(running.leaf, pinned);
}

#[test]
fn a_certificate_from_1970_is_replaced_once_the_new_date_has_lasted() {
    let directory = tempfile::tempdir().unwrap();
    let mut running = boot(directory.path(), 0);
    let first = running.leaf.clone();
    running.renew_if_invalid(NOW, Instant::START).unwrap();
    assert_eq!(running.leaf, first);
    running
        .renew_if_invalid(NOW, Instant::START + REPLACEMENT_DELAY)
        .unwrap();
    assert_ne!(running.leaf, first);
    assert_eq!(running.leaf, boot(directory.path(), NOW).leaf);
}

#[test]
fn deleting_the_key_file_discards_the_replaced_keys_too() {
    let directory = tempfile::tempdir().unwrap();
    let first = boot(directory.path(), NOW).leaf;
    std::fs::remove_file(boot(directory.path(), NOW + 2 * YEAR).own.unwrap().file).unwrap();
    assert_ne!(boot(directory.path(), NOW).leaf, first);
    assert_eq!(directory.path().read_dir().unwrap().count(), 2);
}

#[test]
fn the_operators_key_is_restricted_to_its_owner() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join(OPERATOR_PEM_FILE);
    std::fs::write(&file, "a key").unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
    let mut running = boot(directory.path(), NOW);
    running.operator_pem.0.clone_from(&file);
    running.reload_if_changed();
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}
