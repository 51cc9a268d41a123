//! The fuzz target bodies. The parent crate's tests also run them on stable Rust.

use import::{Import, NoteKind};

/// Imports `data` as an SSR configuration.
pub fn ssr(data: &[u8]) {
    import::ssr(&String::from_utf8_lossy(data))
        .iter()
        .for_each(check);
}

/// Imports `data` as a keepalived configuration, which never permits traffic.
pub fn keepalived(data: &[u8]) {
    if let Ok(import) = import::keepalived(&String::from_utf8_lossy(data)) {
        check(&import);
        assert!(
            !import
                .configuration
                .lines()
                .any(|it| it.trim_start().starts_with("service"))
        );
    }
}

/// The output is valid or the notes say why not, and notes are safe to print.
fn check(import: &Import) {
    let has_todo = import.notes.iter().any(|it| it.kind == NoteKind::Supply);
    assert_eq!(config::check(&import.configuration).is_err(), has_todo);
    assert!(
        import
            .notes
            .iter()
            .all(|it| !it.to_string().contains(char::is_control))
    );
}
