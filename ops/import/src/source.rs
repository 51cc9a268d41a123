//! A source file as a tree of words that records which of them were read.
//!
//! A value is a child of its keyword, both for XML and for VyOS. Whatever no converter reads is reported, so an unknown
//! setting cannot be lost silently.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;
use std::str::FromStr;

use crate::report::ImportError;
use crate::statement::Statement;

const MAX_BYTES: usize = 4 << 20;

/// The most words, or XML nodes, in one file.
pub(crate) const MAX_NODES: u32 = 500_000;

/// The most characters of a source word that a note repeats.
const MAX_QUOTED_CHARS: usize = 64;

/// A word of the source file, with its position.
#[derive(Debug, Default)]
pub(crate) struct Origin {
    parent: Option<Rc<Self>>,
    word: String,
    pub(crate) line: Option<u32>,
}

impl Origin {
    /// The words that lead from the root to this one, in shortened form.
    pub(crate) fn path(&self) -> Vec<String> {
        let Some(parent) = &self.parent else {
            return Vec::new();
        };
        let mut path = parent.path();
        path.push(shorten(&self.word));
        path
    }
}

/// Removes a byte order mark, and turns CR LF and CR line ends into LF.
pub(crate) fn normalize_text(text: &str) -> Result<String, ImportError> {
    if text.len() > MAX_BYTES {
        return Err(ImportError::TooLarge("4 MiB"));
    }
    let text = config::text_file::decode(text);
    // In a file with LF, a lone CR is a character of its line, so that it cannot end a comment.
    Ok(text.replace(
        if text.trim_end().contains('\n') {
            "\r\n"
        } else {
            "\r"
        },
        "\n",
    ))
}

pub(crate) fn shorten(word: &str) -> String {
    word.chars().take(MAX_QUOTED_CHARS).collect()
}

/// Whether `c` could start a line, control a terminal or reorder the text around it.
pub(crate) fn is_unprintable(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// A keyword or value. Every lookup marks the nodes that it visits as read. Paths are keywords separated by spaces.
#[derive(Debug, Default)]
pub(crate) struct Node {
    pub(crate) origin: Rc<Origin>,
    pub(crate) children: Vec<Self>,
    /// Whether the node is the text of an XML element.
    pub(crate) is_text: bool,
    is_read: Cell<bool>,
}

impl Node {
    /// Appends a child. Unprintable characters become spaces.
    pub(crate) fn push(&mut self, word: &str, line: u32) -> &mut Self {
        let origin = Origin {
            parent: Some(Rc::clone(&self.origin)),
            word: word.replace(is_unprintable, " "),
            line: Some(line),
        };
        self.children.push_mut(Self {
            origin: Rc::new(origin),
            ..Self::default()
        })
    }

    /// Joins the children that have the same word, at every level.
    pub(crate) fn merge_repeated(&mut self) {
        let mut positions = HashMap::new();
        for child in std::mem::take(&mut self.children) {
            let position = *positions
                .entry(child.word().to_owned())
                .or_insert(self.children.len());
            match self.children.get_mut(position) {
                Some(first) => first.children.extend(child.children),
                None => self.children.push(child),
            }
        }
        self.children.iter_mut().for_each(Self::merge_repeated);
    }

    pub(crate) fn word(&self) -> &str {
        &self.origin.word
    }

    /// The word and its line, for a message.
    pub(crate) fn label(&self) -> String {
        format!(
            "'{}' of source line {}",
            shorten(self.word()),
            self.origin.line.unwrap_or(1)
        )
    }

    fn read(&self) -> &Self {
        self.is_read.set(true);
        self
    }

    pub(crate) fn is_read(&self) -> bool {
        self.is_read.get()
    }

    pub(crate) fn child(&self, word: &str) -> Option<&Self> {
        self.children
            .iter()
            .find(|it| it.word() == word)
            .map(Self::read)
    }

    pub(crate) fn get(&self, path: &str) -> Option<&Self> {
        path.split(' ').try_fold(self, Self::child)
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        self.get(path).is_some()
    }

    /// All nodes at `path`, in which `*` stands for any word and `a|b` for either.
    pub(crate) fn all(&self, path: &str) -> Vec<&Self> {
        path.split(' ').fold(vec![self], |level, pattern| {
            let children = level.into_iter().flat_map(|it| &it.children);
            let matches =
                |node: &&Self| pattern == "*" || pattern.split('|').any(|it| it == node.word());
            children.filter(matches).map(Self::read).collect()
        })
    }

    /// The nodes at `path` that have content.
    pub(crate) fn blocks(&self, path: &str) -> Vec<&Self> {
        let mut all = self.all(path);
        all.retain(|it| !it.children.is_empty());
        all
    }

    /// The value at `path`. Of several it is the last, and the others stay unread.
    pub(crate) fn value(&self, path: &str) -> Option<&str> {
        let last = self
            .all(path)
            .into_iter()
            .rev()
            .find_map(|it| it.children.last());
        last.map(|it| it.read().word())
    }

    /// The value at `path`, or an empty string.
    pub(crate) fn text(&self, path: &str) -> &str {
        self.value(path).unwrap_or_default()
    }

    /// The value at `path` as a `T`. A value of another form stays unread.
    pub(crate) fn parse<T: FromStr>(&self, path: &str) -> Option<T> {
        self.parse_all(path).pop()
    }

    pub(crate) fn parse_all<T: FromStr>(&self, path: &str) -> Vec<T> {
        let values = self.all(path).into_iter().flat_map(|it| &it.children);
        values
            .filter_map(|it| it.word().parse().ok().inspect(|_| it.is_read.set(true)))
            .collect()
    }

    /// All values at `path`, split at commas and white space.
    pub(crate) fn list(&self, path: &str) -> Vec<&str> {
        let values = self.all(path).into_iter().flat_map(|it| &it.children);
        let items = values.flat_map(|it| {
            it.read()
                .word()
                .split(|c: char| c == ',' || c.is_whitespace())
        });
        items.filter(|it| !it.is_empty()).collect()
    }

    /// Whether the XML flag at `path` is set. An empty element counts as set.
    pub(crate) fn flag(&self, path: &str) -> bool {
        !self.all(path).is_empty() && !matches!(self.text(path), "0" | "no" | "off" | "false")
    }

    /// Copies values to leaves of `target`. Each pair is a source path and the name of a leaf.
    pub(crate) fn copy(&self, target: &mut Statement, pairs: &[(&str, &str)]) {
        for (path, leaf) in pairs {
            if let Some(value) = self.value(path).filter(|it| !it.trim().is_empty()) {
                target.set(leaf, value);
            }
        }
    }

    /// Copies lists to repeatable leaves of `target`.
    pub(crate) fn copy_lists(&self, target: &mut Statement, pairs: &[(&str, &str)]) {
        for (path, leaf) in pairs {
            for value in self.list(path) {
                target.add_leaf(leaf, value);
            }
        }
    }

    /// Marks this node and everything below it as read.
    pub(crate) fn mark_read(&self) {
        self.read().children.iter().for_each(Self::mark_read);
    }

    /// Marks the settings at `path` as read, because they have no effect that could be carried over.
    pub(crate) fn ignore(&self, path: &str) {
        self.all(path).into_iter().for_each(Self::mark_read);
    }

    /// Marks the children with one of these `names` as read if they are empty or 0.
    pub(crate) fn ignore_unset(&self, names: &str) {
        let fields = self
            .children
            .iter()
            .filter(|node| names.split('|').any(|it| it == node.word()));
        fields
            .filter(|it| it.children.iter().all(|it| it.word() == "0"))
            .for_each(Self::mark_read);
    }

    /// Returns the outermost unread nodes below this one, and marks them as read.
    pub(crate) fn take_unread(&self) -> Vec<&Self> {
        let mut unread = Vec::new();
        for child in &self.children {
            if child.is_read() {
                unread.extend(child.take_unread());
            } else {
                child.mark_read();
                unread.push(child);
            }
        }
        unread
    }
}
