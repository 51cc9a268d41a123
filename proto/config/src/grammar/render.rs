//! Renders a candidate as `show config` prints it. The output can be loaded again.

use crate::candidate::{Block, Candidate};
use crate::schema::Item;

/// Renders `candidate` as indented blocks. Parsing the text yields an equal candidate.
///
/// Text that would exceed the size limit is written in the shortest form instead.
pub fn render(candidate: &Candidate) -> String {
    let mut text = render_block(&candidate.config);
    if text.len() > types::MAX_CONFIGURATION_BYTES {
        text.clear();
        write_compact(&mut text, &candidate.config);
    }
    text
}

/// Writes a block in its shortest form: without indentation or repeated keys, and on one line if it has only one
/// statement.
fn write_compact(out: &mut String, from: &Block) {
    let values = |leaf| from.leaf_values(leaf).map(move |word| (leaf, word));
    let values: Vec<_> = from.branch.leaves().flat_map(values).collect();
    out.push_str(from.branch.name);
    for key in &from.key_values {
        out.push(' ');
        push_word(out, &key.text);
    }
    let is_single = values.len() + from.children().count() == 1;
    out.push(if is_single { ' ' } else { '\n' });
    for (leaf, word) in values {
        out.extend([leaf.name, " "]);
        push_word(out, &word.text);
        out.push('\n');
    }
    for inner in from.children() {
        write_compact(out, inner);
    }
    if !is_single {
        out.push_str("exit\n");
    }
}

/// Renders one block and its children as indented text.
pub(crate) fn render_block(from: &Block) -> String {
    let mut out = String::new();
    write_block(&mut out, from, 0);
    out
}

/// Quotes and escapes `word` if that is needed for the lexer to read it as one token.
pub fn quote(word: &str) -> String {
    let mut out = String::new();
    push_word(&mut out, word);
    out
}

fn write_block(out: &mut String, from: &Block, depth: usize) {
    let keys = from.key_values.iter().map(|key| key.text.as_str());
    write_line(out, depth, from.branch.name, keys);
    for (leaf, word) in from.branch.keys.iter().zip(&from.key_values) {
        write_line(out, depth + 1, leaf.name, [word.text.as_str()]);
    }
    for item in from.branch.items {
        match item {
            Item::Leaf(leaf) => {
                for word in from.leaf_values(leaf) {
                    write_line(out, depth + 1, leaf.name, [word.text.as_str()]);
                }
            }
            Item::Branch(branch) => {
                for inner in from.blocks(branch) {
                    out.push('\n');
                    write_block(out, inner, depth + 1);
                }
            }
        }
    }
    write_line(out, depth, "exit", []);
}

fn write_line<'a>(
    out: &mut String,
    depth: usize,
    name: &str,
    values: impl IntoIterator<Item = &'a str>,
) {
    out.extend(core::iter::repeat_n("    ", depth));
    out.push_str(name);
    for (index, value) in values.into_iter().enumerate() {
        out.push_str(if index == 0 { "  " } else { " " });
        push_word(out, value);
    }
    out.push('\n');
}

/// Appends `word` to `out`, quoted and escaped if the lexer or the shell would otherwise misread it.
fn push_word(out: &mut String, word: &str) {
    let plain = !word.is_empty()
        && !word.starts_with(['#', '"', '|'])
        && !word.ends_with('?')
        && word != "--json"
        && !word.contains(|c: char| c.is_whitespace() || c.is_control());
    if plain {
        out.push_str(word);
        return;
    }
    out.push('"');
    for c in word.chars() {
        match c {
            '"' | '\\' => {
                out.push('\\');
                out.push(c);
            }
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c => out.push(c),
        }
    }
    out.push('"');
}
