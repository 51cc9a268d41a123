//! Tests how the self-signed certificate is replaced and restored when the clock is wrong.

use super::*;

const NOW_UNIX_S: u64 = 1_900_000_000;
const SECONDS_PER_YEAR: u64 = 365 * 86_400;

fn load_certificate_at(directory: &Path, unix_s: u64) -> ServerCertificate {
    let own = SelfSignedCertificateStore::new(directory, [192, 0, 2, 1].into(), "a".to_owned());
    let pem = own.load(unix_s).unwrap();
    assert!(pem.ends_with(&std::fs::read(own.file.with_extension("crt")).unwrap()));
    ServerCertificate {
        self_signed: Some(own),
        ..ServerCertificate::from_pem(&pem, (PathBuf::new(), Vec::new())).unwrap()
    }
}

#[test]
fn original_certificate_is_restored_once_the_clock_is_correct_again() {
    let directory = tempfile::tempdir().unwrap();
    let boot = |unix_s| load_certificate_at(directory.path(), unix_s);
    let pinned = boot(NOW_UNIX_S).leaf_der;
    assert_eq!(boot(0).leaf_der, pinned);
    for wrong in [
        NOW_UNIX_S + 2 * SECONDS_PER_YEAR,
        NOW_UNIX_S - SECONDS_PER_YEAR,
        NOW_UNIX_S + 11 * SECONDS_PER_YEAR,
    ] {
        assert_ne!(boot(wrong).leaf_der, pinned);
    }
    assert_eq!(boot(NOW_UNIX_S).leaf_der, pinned);
    let mut running = boot(NOW_UNIX_S + 2 * SECONDS_PER_YEAR);
    running
        .renew_if_invalid(NOW_UNIX_S, Instant::START)
        .unwrap();
    assert_eq!(running.leaf_der, pinned);
}

#[test]
fn certificate_from_1970_is_replaced_only_after_a_delay_once_the_clock_is_set() {
    let directory = tempfile::tempdir().unwrap();
    let mut running = load_certificate_at(directory.path(), 0);
    let first = running.leaf_der.clone();
    running
        .renew_if_invalid(NOW_UNIX_S, Instant::START)
        .unwrap();
    assert_eq!(running.leaf_der, first);
    running
        .renew_if_invalid(NOW_UNIX_S, Instant::START + INVALID_CERT_RENEWAL_DELAY)
        .unwrap();
    assert_ne!(running.leaf_der, first);
    assert_eq!(
        running.leaf_der,
        load_certificate_at(directory.path(), NOW_UNIX_S).leaf_der
    );
}

#[test]
fn deleting_the_key_file_discards_the_replaced_keys_too() {
    let directory = tempfile::tempdir().unwrap();
    let first = load_certificate_at(directory.path(), NOW_UNIX_S).leaf_der;
    std::fs::remove_file(
        load_certificate_at(directory.path(), NOW_UNIX_S + 2 * SECONDS_PER_YEAR)
            .self_signed
            .unwrap()
            .file,
    )
    .unwrap();
    assert_ne!(
        load_certificate_at(directory.path(), NOW_UNIX_S).leaf_der,
        first
    );
    assert_eq!(directory.path().read_dir().unwrap().count(), 2);
}

#[test]
fn operator_pem_file_is_made_readable_only_by_its_owner() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join(CUSTOM_CERT_AND_KEY_FILE);
    std::fs::write(&file, "a key").unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
    let mut running = load_certificate_at(directory.path(), NOW_UNIX_S);
    running.operator_pem.0.clone_from(&file);
    running.reload_if_changed();
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}
