//! A tree of statements without a schema, for both the source and the output.

use std::collections::HashMap;
use std::fmt::Write;

use config::MISSING_IMPORT_VALUE_PREFIX;

/// The deepest block nesting that the import parsers accept. It bounds all recursion over the statement tree.
pub(crate) const MAX_DEPTH: usize = 32;

/// A placeholder value that fails validation until the user replaces it with the value that `what` describes.
pub(crate) fn placeholder(what: &str) -> String {
    truncate_to_word(&format!("{MISSING_IMPORT_VALUE_PREFIX}{what}"))
}

/// Cuts `text` to the length that Tandem's grammar allows for one value.
pub(crate) fn truncate_to_word(text: &str) -> String {
    const MAX_CHARS: usize = 255;
    text.chars().take(MAX_CHARS).collect()
}

/// A configuration statement: a keyword with its arguments and, for a block, its body.
#[derive(Clone, Debug, Default)]
pub(crate) struct Statement {
    pub(crate) name: String,
    pub(crate) args: Vec<String>,
    pub(crate) is_block: bool,
    pub(crate) body: Vec<Self>,
    /// The line in the source; `None` for a generated statement.
    pub(crate) line: Option<u32>,
}

impl Statement {
    pub(crate) fn new(name: &str, args: &[&str]) -> Self {
        Self {
            name: name.to_owned(),
            args: args.iter().map(|it| (*it).to_owned()).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn block(name: &str, keys: &[&str]) -> Self {
        Self {
            is_block: true,
            ..Self::new(name, keys)
        }
    }

    pub(crate) fn from_words(words: &[String], line: u32) -> Self {
        let mut words = words.iter().cloned();
        Self {
            name: words.next().unwrap_or_default(),
            args: words.collect(),
            line: Some(line),
            ..Self::default()
        }
    }

    pub(crate) fn first_arg(&self) -> &str {
        self.args.first().map_or("", String::as_str)
    }

    pub(crate) fn words(&self) -> impl Iterator<Item = &str> {
        let words = [&self.name].into_iter().chain(&self.args);
        words.map(String::as_str)
    }

    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        self.body.iter().find(|it| it.name == name)
    }

    pub(crate) fn child_value(&self, name: &str) -> Option<&str> {
        self.child(name).map(Self::first_arg)
    }

    pub(crate) fn is_disabled(&self) -> bool {
        self.child_value("enabled") == Some("false")
    }

    pub(crate) fn first_args_at_path(&self, path: &str) -> impl Iterator<Item = &str> {
        self.find_all(path).into_iter().map(Self::first_arg)
    }

    /// All descendants at `path`, a list of keywords separated by spaces.
    pub(crate) fn find_all(&self, path: &str) -> Vec<&Self> {
        path.split(' ').fold(vec![self], |level, name| {
            let children = level.into_iter().flat_map(|it| &it.body);
            children.filter(|it| it.name == name).collect()
        })
    }

    pub(crate) fn find_all_mut(&mut self, path: &str) -> Vec<&mut Self> {
        path.split(' ').fold(vec![self], |level, name| {
            let children = level.into_iter().flat_map(|it| &mut it.body);
            children.filter(|it| it.name == name).collect()
        })
    }

    /// Removes and returns the children called `name`.
    pub(crate) fn take(&mut self, name: &str) -> Vec<Self> {
        self.take_if(name, |_| true)
    }

    pub(crate) fn take_if(&mut self, name: &str, select: impl Fn(&Self) -> bool) -> Vec<Self> {
        self.body
            .extract_if(.., |it| it.name == name && select(it))
            .collect()
    }

    /// Removes the first child called `name` that has one argument, and returns the argument.
    pub(crate) fn take_value(&mut self, name: &str) -> Option<String> {
        let is_leaf = |it: &Self| it.name == name && it.args.len() == 1 && it.body.is_empty();
        let index = self.body.iter().position(is_leaf)?;
        self.body.remove(index).args.pop()
    }

    /// Sets the leaf `name` to `value`, replacing any existing one.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.take(name);
        self.add_leaf(name, value);
    }

    /// Appends the leaf `name`, and keeps any existing ones.
    pub(crate) fn add_leaf(&mut self, name: &str, value: &str) {
        self.body.push(Self::new(name, &[value]));
    }

    /// Sets the description, unless `text` is blank.
    pub(crate) fn describe(&mut self, text: &str) {
        if !text.trim().is_empty() {
            self.set("description", &truncate_to_word(text));
        }
    }

    /// Joins the blocks that have the same keyword and keys, and removes repeated leaves, at every level.
    pub(crate) fn merge_repeated(&mut self) {
        let mut positions = HashMap::new();
        for child in std::mem::take(&mut self.body) {
            let key = (child.name.clone(), child.args.clone());
            let position = *positions.entry(key).or_insert(self.body.len());
            match self.body.get_mut(position) {
                Some(first) => first.body.extend(child.body),
                None => self.body.push(child),
            }
        }
        self.body.iter_mut().for_each(Self::merge_repeated);
    }

    pub(crate) fn set_default(&mut self, name: &str, value: &str) {
        if self.child(name).is_none() {
            self.set(name, value);
        }
    }

    pub(crate) fn add_block(&mut self, name: &str, keys: &[&str]) -> &mut Self {
        self.body.push_mut(Self::block(name, keys))
    }

    /// The child block with this name and keys, which is appended if it is missing.
    #[expect(
        clippy::indexing_slicing,
        reason = "the index comes from the same list"
    )]
    pub(crate) fn get_or_add_block(&mut self, name: &str, keys: &[&str]) -> &mut Self {
        let is_match = |it: &Self| it.name == name && it.args == keys;
        match self.body.iter().position(is_match) {
            Some(index) => &mut self.body[index],
            None => self.add_block(name, keys),
        }
    }

    /// Appends the statement in Tandem's grammar, with leaves before blocks.
    pub(crate) fn render(&self, out: &mut String, depth: usize) {
        let indent = "    ".repeat(depth);
        let words: Vec<_> = self.words().map(config::quote).collect();
        let _infallible = writeln!(out, "{indent}{}", words.join(" "));
        if self.is_block {
            let (blocks, leaves): (Vec<_>, Vec<_>) = self.body.iter().partition(|it| it.is_block);
            for child in leaves.into_iter().chain(blocks) {
                child.render(out, depth + 1);
            }
            let _infallible = writeln!(out, "{indent}exit");
        }
    }
}
