//! `add`, `edit`, `remove` and `list`: everyday objects in the candidate. The node computes their edits.

use std::collections::BTreeMap;

use clap::Args;
use config::edit::{Edit, PathError};
use objects::{Field, KINDS, Kind, Writable};
use proto::ops::{ListObjectsRequest, ObjectsReply, PrepareObjectRequest};

use super::complete::Completion;
use super::{LineError, LineResult, Shell, command_error, success_message};
use crate::args::RowLimit;
use crate::client::Client;
use crate::password::prompt_twice;
use crate::render::{escape_controls, property_block, render_table};
use crate::show::CliOutput;
use crate::tunnel::draw_qr_code;

/// The API's limit.
const PAGE_ROWS: u32 = 1_000;
/// A table shortens longer cells.
const MAX_CELL_CHARACTERS: usize = 60;

/// The words after `add`, `edit`, `remove` or `list`.
#[derive(Args, Debug)]
pub(super) struct ObjectArgs {
    #[arg(value_name = "KIND NAME FIELD VALUE", allow_hyphen_values = true)]
    words: Vec<String>,
}

fn kind_of(words: &[String]) -> Result<&'static Kind, PathError> {
    let word = words.get(1).map_or_default(|it| it.to_ascii_lowercase());
    let kind = Kind::named(&word).or_else(|_| Kind::named(word.trim_end_matches('s')));
    kind.map_err(|_| PathError::unknown_keyword(words, 1, KINDS.map(|it| it.name)))
}

fn writable_fields(kind: &Kind) -> impl Iterator<Item = &'static Field> {
    kind.fields
        .iter()
        .filter(|it| it.writable != Writable::Never)
}

/// The index of the first field. A new rule needs no number.
fn first_field_index(kind: &Kind, words: &[String]) -> usize {
    let is_field = |word: &String| kind.fields.iter().any(|it| it.name == word);
    if !kind.key.is_required && words.get(2).is_some_and(is_field) {
        2
    } else {
        3
    }
}

/// Reads the pairs of field and value. A repeated list grows, and a secret at the end of the line is asked for.
fn parse_fields(
    kind: &Kind,
    words: &[String],
    first: usize,
) -> Result<BTreeMap<String, String>, LineError> {
    let mut fields = BTreeMap::<String, String>::new();
    for (pair, index) in words
        .get(first..)
        .unwrap_or_default()
        .chunks(2)
        .zip((first..).step_by(2))
    {
        let field = writable_fields(kind).find(|field| {
            pair.first()
                .is_some_and(|it| it.eq_ignore_ascii_case(field.name))
        });
        let field = field.ok_or_else(|| {
            PathError::unknown_keyword(words, index, writable_fields(kind).map(|it| it.name))
        })?;
        let value = match pair.get(1) {
            Some(value) => value.clone(),
            None if field.is_secret() => prompt_twice(1, super::ask_password)?,
            None => {
                return Err(PathError {
                    token_index: index + 1,
                    reason: format!("missing value: {}", field.label),
                }
                .into());
            }
        };
        match fields.get_mut(field.name) {
            Some(list) if field.is_list() => list.extend([", ", &value]),
            Some(_) => {
                return Err(PathError {
                    token_index: index,
                    reason: format!("{} is given twice", field.name),
                }
                .into());
            }
            None => drop(fields.insert(field.name.to_owned(), value)),
        }
    }
    Ok(fields)
}

impl Shell {
    /// Applies the `action` of `PrepareObject` to the candidate.
    pub(super) async fn change_object(&mut self, action: &str, words: &[String]) -> LineResult {
        let (kind, socket) = (kind_of(words)?, self.socket.clone());
        let first = first_field_index(kind, words);
        let (fields, draft) = (parse_fields(kind, words, first)?, self.draft().await?);
        let request = PrepareObjectRequest {
            kind: kind.name.to_owned(),
            name: words
                .get(2)
                .filter(|_| first > 2)
                .cloned()
                .unwrap_or_default(),
            fields,
            action: action.to_owned(),
            base: Some(draft.base),
            text: draft
                .is_modified()
                .then(|| config::render(&draft.candidate)),
        };
        let reply = Client::connect(&socket, None).await?.call(request).await?;
        let edits: Result<Vec<_>, _> = reply.edits.iter().map(|it| Edit::read(it)).collect();
        let mut candidate = draft.candidate.clone();
        candidate
            .apply_all(&edits.map_err(command_error)?)
            .map_err(|it| command_error(it.1))?;
        draft.candidate = candidate;
        let mut page = CliOutput::stderr(reply.notes.iter().flat_map(|it| [it, "\n"]).collect());
        if words.get(2) != Some(&reply.name) && !kind.key.is_required {
            page.err
                .extend(["It is ", kind.noun, " ", &reply.name, ".\n"]);
        }
        if let Some(secret) = reply.secret {
            page.out = format!("{}\n", secret.text.trim_end());
            if !reply.edits.is_empty() {
                page.err += "Save this now: it cannot be shown again. It works after the commit.\n";
            }
            if !secret.qr_rows.is_empty() {
                page.err += &draw_qr_code(&secret.qr_rows);
            }
        }
        Ok(page.into())
    }

    /// Prints a table of the objects that have all further `words`, or every field of the one with that name.
    pub(super) async fn list_objects(&mut self, words: &[String], wants_json: bool) -> LineResult {
        let (kind, search) = (
            kind_of(words)?,
            words.get(2..).unwrap_or_default().join(" "),
        );
        let draft = self.draft.as_ref().filter(|it| it.is_modified());
        let mut request = ListObjectsRequest {
            kind: kind.name.to_owned(),
            search: Some(search.clone()),
            limit: Some(PAGE_ROWS),
            text: draft.map(|it| config::render(&it.candidate)),
            ..ListObjectsRequest::default()
        };
        let client = Client::connect(&self.socket, None).await?;
        let mut reply = client.call(request.clone()).await?;
        while u64::from(request.skip + PAGE_ROWS) < reply.total {
            request.skip += PAGE_ROWS;
            let more = client.call(request.clone()).await?;
            if more.revision != reply.revision {
                return Err(command_error(
                    "the configuration has just changed: try again",
                ));
            }
            reply.objects.extend(more.objects);
        }
        if wants_json {
            return success_message(serde_json::to_string(&reply).map_err(command_error)? + "\n");
        }
        success_message(format_objects(kind, &reply, &search))
    }
}

fn format_objects(kind: &Kind, reply: &ObjectsReply, search: &str) -> String {
    if let Some(object) = reply.objects.iter().find(|it| it.name == search) {
        let value = |it: &Field| {
            Some((
                it.name,
                escape_controls(object.fields.get(it.name)?).into_owned(),
            ))
        };
        return property_block(
            &format!("{} {}", kind.name, object.name),
            &kind.fields.iter().filter_map(value).collect::<Vec<_>>(),
        );
    }
    let is_used = |field: &&Field| {
        field.is_listed
            && reply
                .objects
                .iter()
                .any(|it| it.fields.contains_key(field.name))
    };
    let columns: Vec<_> = kind
        .fields
        .iter()
        .filter(is_used)
        .map(|it| it.name)
        .collect();
    let cell = |text: &String| match text.char_indices().nth(MAX_CELL_CHARACTERS) {
        Some((end, _)) => format!("{}…", escape_controls(text.split_at(end).0)),
        None => escape_controls(text).into_owned(),
    };
    let row = |it: &proto::ops::Object| {
        [it.name.clone()]
            .into_iter()
            .chain(
                columns
                    .iter()
                    .map(|name| it.fields.get(*name).map_or_default(cell)),
            )
            .collect()
    };
    let rows: Vec<Vec<_>> = reply.objects.iter().map(row).collect();
    if rows.is_empty() {
        return format!(
            "There is no {}{}.\n",
            if search.is_empty() { "" } else { "matching " },
            kind.noun
        );
    }
    render_table(
        &[&[kind.key.name][..], &columns].concat(),
        &rows,
        RowLimit::All,
    )
}

/// The words that may follow `words`, which start with the command. `names` are those of the existing objects.
pub(super) fn completions(words: &[String], names: &[String]) -> Vec<Completion> {
    let pair = |word: &str, help: &str| (word.to_owned(), help.to_owned());
    let Ok(kind) = kind_of(words) else {
        return KINDS
            .iter()
            .filter(|_| words.len() == 1)
            .map(|it| pair(it.name, it.help))
            .collect();
    };
    let (verb, first) = (
        words.first().map_or("", String::as_str),
        first_field_index(kind, words),
    );
    let help = |it: &Field| {
        format!(
            "{}{}. {}",
            it.label,
            if it.is_required { " (required)" } else { "" },
            it.help
        )
    };
    let fields = writable_fields(kind)
        .filter(|_| ["add", "edit"].contains(&verb))
        .map(|it| pair(it.name, &help(it)));
    match words.len().checked_sub(first) {
        None if verb == "add" => [pair("<name>", &help(&kind.key))]
            .into_iter()
            .chain(fields.filter(|_| !kind.key.is_required))
            .collect(),
        None => names
            .iter()
            .map(|it| pair(it, "In the candidate."))
            .collect(),
        Some(count) if count % 2 == 0 => fields.collect(),
        Some(_) => {
            let field = kind
                .fields
                .iter()
                .find(|it| words.last().is_some_and(|word| word == it.name));
            let values = |it: &Field| match it.choices() {
                _ if it.is_flag() => vec![pair("true", it.help), pair("false", "")],
                choices if choices.is_empty() => vec![pair("<value>", &help(it))],
                choices => choices.into_iter().map(|word| pair(word, "")).collect(),
            };
            field.map_or_default(values)
        }
    }
}
