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

/// Fuzzes the OPNsense importer with `data`.
pub fn opnsense(data: &[u8]) {
    import::convert_opnsense(&String::from_utf8_lossy(data))
        .iter()
        .for_each(assert_firewall_invariants);
}

/// Fuzzes the pfSense importer with `data`.
pub fn pfsense(data: &[u8]) {
    import::convert_pfsense(&String::from_utf8_lossy(data))
        .iter()
        .for_each(assert_firewall_invariants);
}

/// Fuzzes the VyOS importer with `data`.
pub fn vyos(data: &[u8]) {
    import::convert_vyos(&String::from_utf8_lossy(data))
        .iter()
        .for_each(assert_firewall_invariants);
}

/// Also asserts that the configuration is plain text, and that its rules end with a denial.
fn assert_firewall_invariants(import: &ImportResult) {
    assert_import_invariants(import);
    let text = &import.configuration;
    assert!(!text.contains(|c: char| c.is_control() && c != '\n'));
    let mut last_rule = text
        .lines()
        .map(str::trim)
        .skip_while(|it| *it != "rule 999999");
    assert_eq!(last_rule.nth(2), Some("action drop"));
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
