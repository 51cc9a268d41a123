//! Formats one object as a titled list of properties.

/// Formats `lines`, which are pairs of name and value, under `title` with the values aligned.
pub(crate) fn property_block(title: &str, lines: &[(&str, String)]) -> String {
    let rule = "=".repeat(title.chars().count() + 2);
    let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0) + 3;
    let line =
        |(name, value): &(&str, String)| format!("  {:<width$}{value}\n", format!("{name}:"));
    let lines: String = lines.iter().map(line).collect();
    format!("{rule}\n {title}\n{rule}\n{lines}")
}
