//! The fuzz target bodies. The parent crate's tests also run them on stable Rust.

use import::{ImportResult, NoteKind};

/// Fuzzes the SSR importer with `data`.
pub fn ssr(data: &[u8]) {
    import::convert_ssr(&String::from_utf8_lossy(data))
        .iter()
        .for_each(assert_import_invariants);
}

/// Fuzzes the keepalived importer with `data`, and checks that its output permits no traffic.
pub fn keepalived(data: &[u8]) {
    if let Ok(import) = import::convert_keepalived(&String::from_utf8_lossy(data)) {
        assert_import_invariants(&import);
        assert!(
            !import
                .configuration
                .lines()
                .any(|it| it.trim_start().starts_with("service"))
        );
    }
}

/// Asserts that the imported configuration is valid unless a note asks for a value, and that the notes are safe to
/// print.
fn assert_import_invariants(import: &ImportResult) {
    let has_todo = import
        .notes
        .iter()
        .any(|it| it.kind == NoteKind::NeedsValue);
    assert_eq!(config::check(&import.configuration).is_err(), has_todo);
    assert!(
        import
            .notes
            .iter()
            .all(|it| !it.to_string().contains(char::is_control))
    );
}
