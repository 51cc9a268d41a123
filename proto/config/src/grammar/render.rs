//! Renders a candidate as `show config` prints it. The output can be loaded again.

use crate::candidate::{Anchor, Block, Candidate, Comment, LocatedText};
use crate::schema::{Item, Leaf};

/// Renders `candidate` as indented blocks, with its comments. Parsing the text yields an identical candidate.
///
/// Text that would exceed the size limit is written in the shortest form instead, and without comments if only that fits.
pub fn render(candidate: &Candidate) -> String {
    let mut text = String::new();
    write_block(&mut text, &candidate.config, 0, true);
    for has_comments in [true, false] {
        if text.len() > types::MAX_CONFIGURATION_BYTES {
            text.clear();
            write_compact(&mut text, &candidate.config, has_comments);
        }
    }
    text
}

/// Writes a block in its shortest form: without indentation or repeated keys, and on one line if it has only one
/// statement and no comment.
fn write_compact(out: &mut String, from: &Block, has_comments: bool) {
    let values = |leaf| from.leaf_values(leaf).map(move |word| (leaf, word));
    let values: Vec<_> = from.branch.leaves().flat_map(values).collect();
    let comment = |anchor| from.comments.get(&anchor).filter(|_| has_comments);
    let is_commented = |it: &Block| has_comments && !it.comments.is_empty();
    let is_single = values.len() + from.children().count() == 1
        && !is_commented(from)
        && !from.children().any(is_commented);
    write_comments_above(out, 0, comment(Anchor::Open));
    out.push_str(from.branch.name);
    for key in &from.key_values {
        out.push(' ');
        push_word(out, &key.text);
    }
    if is_single {
        out.push(' ');
    } else {
        end_line(out, comment(Anchor::Open));
    }
    for (leaf, word) in values {
        let comment = comment_of_value(from, leaf, word).filter(|_| has_comments);
        write_comments_above(out, 0, comment);
        out.extend([leaf.name, " "]);
        push_word(out, &word.text);
        end_line(out, comment);
    }
    for inner in from.children() {
        write_compact(out, inner, has_comments);
    }
    if !is_single {
        write_line(out, 0, "exit", [], comment(Anchor::Exit));
    }
    write_comments_above(out, 0, comment(Anchor::End));
}

fn comment_of_value<'a>(from: &'a Block, leaf: &Leaf, word: &LocatedText) -> Option<&'a Comment> {
    if from.comments.is_empty() {
        return None;
    }
    from.comments.get(&Anchor::of_value(leaf, &word.text))
}

/// Renders one block and its children as indented text, without comments.
pub(crate) fn render_block(from: &Block) -> String {
    let mut out = String::new();
    write_block(&mut out, from, 0, false);
    out
}

/// Quotes and escapes `word` if that is needed for the lexer to read it as one token.
pub fn quote(word: &str) -> String {
    let mut out = String::new();
    push_word(&mut out, word);
    out
}

fn write_block(out: &mut String, from: &Block, depth: usize, has_comments: bool) {
    let keys = from.key_values.iter().map(|key| key.text.as_str());
    let comment = |anchor| from.comments.get(&anchor).filter(|_| has_comments);
    write_line(out, depth, from.branch.name, keys, comment(Anchor::Open));
    for (leaf, word) in from.branch.keys.iter().zip(&from.key_values) {
        write_line(out, depth + 1, leaf.name, [word.text.as_str()], None);
    }
    for item in from.branch.items {
        match item {
            Item::Leaf(leaf) => {
                for word in from.leaf_values(leaf) {
                    let comment = comment_of_value(from, leaf, word).filter(|_| has_comments);
                    write_line(out, depth + 1, leaf.name, [word.text.as_str()], comment);
                }
            }
            Item::Branch(branch) => {
                for inner in from.blocks(branch) {
                    out.push('\n');
                    write_block(out, inner, depth + 1, has_comments);
                }
            }
        }
    }
    write_line(out, depth, "exit", [], comment(Anchor::Exit));
    write_comments_above(out, depth, comment(Anchor::End));
}

fn write_line<'a>(
    out: &mut String,
    depth: usize,
    name: &str,
    values: impl IntoIterator<Item = &'a str>,
    comment: Option<&Comment>,
) {
    write_comments_above(out, depth, comment);
    out.extend(core::iter::repeat_n("    ", depth));
    out.push_str(name);
    for (index, value) in values.into_iter().enumerate() {
        out.push_str(if index == 0 { "  " } else { " " });
        push_word(out, value);
    }
    end_line(out, comment);
}

fn write_comments_above(out: &mut String, depth: usize, comment: Option<&Comment>) {
    for line in comment.iter().flat_map(|it| &it.above) {
        out.extend(core::iter::repeat_n("    ", depth).chain([line.as_str(), "\n"]));
    }
}

fn end_line(out: &mut String, comment: Option<&Comment>) {
    if let Some(comment) = comment.filter(|it| !it.inline.is_empty()) {
        out.extend(["  ", &comment.inline]);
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
