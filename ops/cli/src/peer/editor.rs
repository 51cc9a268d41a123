//! Edits a candidate by configuration paths below `authority`. An edit that is already in place changes nothing.

use config::edit::{Edit, Path};
use config::invitation::CREATED_ENTRY_DESCRIPTION;
use config::schema::{Branch, DESCRIPTION, Leaf};
use config::{Candidate, quote};

use crate::failure::Failure;

/// A candidate configuration that is being edited.
pub(super) struct Editor(pub(super) Candidate);

impl Editor {
    /// Sets a leaf or creates a block.
    pub(super) fn set(&mut self, line: &str) -> Result<(), Failure> {
        self.apply(&read_edit(line)?)
    }

    /// Creates the entry at `path`, unless it exists. Returns whether it is new.
    pub(super) fn create(&mut self, path: &str) -> Result<bool, Failure> {
        let is_new = !self.0.has_block_at(&parse_path(path)?);
        self.set(path).map(|()| is_new)
    }

    /// Creates the entry at `path` with a description that marks it, unless it exists. Returns whether it is new.
    pub(super) fn create_marked(&mut self, path: &str) -> Result<bool, Failure> {
        let is_new = self.create(path)?;
        if is_new {
            let description = quote(CREATED_ENTRY_DESCRIPTION);
            self.set(&format!("{path} description {description}"))?;
        }
        Ok(is_new)
    }

    /// Whether `create_marked` has created the entry at `path`.
    pub(super) fn is_marked(&self, path: &str) -> Result<bool, Failure> {
        Ok(self.values(path, &DESCRIPTION)? == [CREATED_ENTRY_DESCRIPTION])
    }

    pub(super) fn values(&self, path: &str, leaf: &'static Leaf) -> Result<Vec<String>, Failure> {
        Ok(self.0.values(&parse_path(path)?, leaf))
    }

    pub(super) fn entry_keys(
        &self,
        path: &str,
        list: &'static Branch,
    ) -> Result<Vec<Vec<String>>, Failure> {
        Ok(self.0.list_entry_keys(&parse_path(path)?, list))
    }

    /// Gives `leaf` exactly the values `wanted`. Those that it already has keep their order.
    pub(super) fn replace_values(
        &mut self,
        path: &str,
        leaf: &'static Leaf,
        wanted: &[impl ToString],
    ) -> Result<(), Failure> {
        let wanted: Vec<_> = wanted.iter().map(ToString::to_string).collect();
        for old in self.values(path, leaf)? {
            if !wanted.contains(&old) {
                self.apply(&Edit::Unset(parse_path(path)?, leaf, Some(old)))?;
            }
        }
        let mut lines = wanted
            .iter()
            .map(|it| format!("{path} {} {}", leaf.name, quote(it)));
        lines.try_for_each(|line| self.set(&line))
    }

    pub(super) fn unset(&mut self, path: &str, leaf: &'static Leaf) -> Result<(), Failure> {
        if self.values(path, leaf)?.is_empty() {
            return Ok(());
        }
        self.apply(&Edit::Unset(parse_path(path)?, leaf, None))
    }

    pub(super) fn delete(&mut self, path: &str) -> Result<(), Failure> {
        let path = parse_path(path)?;
        if !self.0.has_block_at(&path) {
            return Ok(());
        }
        self.apply(&Edit::Delete(path))
    }

    /// Deletes the entry at `path` if it is marked, and the configuration is valid without it.
    pub(super) fn delete_if_marked_and_unused(&mut self, path: &str) -> Result<(), Failure> {
        if self.is_marked(path)? {
            let mut without = Self(self.0.clone());
            without.delete(path)?;
            if without.0.with_dummy_secrets().validate().is_ok() {
                *self = without;
            }
        }
        Ok(())
    }

    fn apply(&mut self, edit: &Edit) -> Result<(), Failure> {
        self.0.apply(edit).map_err(Failure::command)
    }
}

fn read_edit(line: &str) -> Result<Edit, Failure> {
    Edit::read(&format!("authority {line}")).map_err(Failure::command)
}

fn parse_path(words: &str) -> Result<Path, Failure> {
    Ok(read_edit(words)?.path().clone())
}
