//! `tandem peer`: connects branches to a hub, with one ordinary commit on each router.
//!
//! ```text
//! committed configuration ─► Site ─► invite, join or remove ─► edited candidate ─► commit
//!                                       └─► token ─┘
//! ```
//! Every router gets the same encrypted service. The hub routes it to each branch by prefix, and a branch to its hub.

mod editor;
mod invite;
mod join;
mod prefixes;
mod remove;
mod service;
mod site;
#[cfg(test)]
mod tests;

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::process::ExitCode;

use config::Candidate;
use config::invitation::{Invitation, MAX_TOKEN_BYTES};
use config::key_pair::PublicKey;
use ipnet::IpNet;
use proto::ops::{
    CommitConfigReply, ConfigReply, ShowConfigCommittedRequest, ShowPeersRequest,
    ShowUplinksRequest,
};
use serde_json::{Map, Value};
use types::Name;

use crate::args::{CommitOptions, JoinPeerArgs, PeerCommand};
use crate::client::Client;
use crate::configure::{
    commit_output, commit_request_from_options, format_unseen_commit_warnings, send_commit,
};
use crate::failure::Failure;
use crate::regular_file::read_regular_file;
use crate::show::{CliOutput, CommandResult, print_result};
use site::Site;

/// The configuration that a `peer` command is to commit, and what it then tells the user.
#[derive(Debug)]
struct PeerChange {
    peer: Name,
    candidate: Candidate,
    /// The token of an invitation, and the key that the hub expects of the branch.
    token_and_branch_key: Option<(String, PublicKey)>,
    /// Sentences about the change, also for a dry run.
    notes: Vec<String>,
    /// What the user does after the commit.
    next_step: String,
}

/// Runs `tandem peer …`, prints the result and returns the exit status.
pub async fn run_peer(command: PeerCommand) -> ExitCode {
    let json = command.commit_options().options.json;
    print_result(Box::pin(change_peer(&command)).await, json)
}

/// Executes a `peer` command and returns its output.
pub(crate) async fn change_peer(command: &PeerCommand) -> Result<CommandResult, Failure> {
    let how = command.commit_options();
    let (base, site, change, verb) = match command {
        PeerCommand::Invite(args) => {
            let (base, site) = fetch_site(how).await?;
            let change = invite::invite_branch(&site, args)?;
            (base, site, change, "invite")
        }
        PeerCommand::Join(args) => {
            let invitation =
                Invitation::from_token(&read_token(args)?).map_err(Failure::command)?;
            let (base, site) = fetch_site(how).await?;
            let change = join::join_hub(&site, &invitation, &args.uplinks)?;
            (base, site, change, "join")
        }
        PeerCommand::Remove(args) => {
            let (base, site) = fetch_site(how).await?;
            let change = remove::remove_peer(&site, &args.name)?;
            (base, site, change, "remove")
        }
    };
    let done = if change.candidate == site.candidate {
        unchanged_output(base, how)?
    } else {
        let mut request = commit_request_from_options(how);
        request.text = config::render(&change.candidate);
        request.base.get_or_insert(base.revision);
        if request.comment.is_empty() {
            request.comment = format!("peer {verb} {}", change.peer);
        }
        let reply = send_commit(request, how).await?;
        let mut done = commit_output(&reply, "the change", how, "Run the command again")?;
        if done.exit != 0 {
            return Ok(done);
        }
        if !how.options.json {
            done.output.err += &format_unseen_commit_warnings(&reply, &[]);
        }
        done.output
    };
    let has_token_on_stdout = matches!(command, PeerCommand::Invite(_));
    Ok(with_notes_and_token(done, change, how, has_token_on_stdout)?.into())
}

async fn fetch_site(how: &CommitOptions) -> Result<(ConfigReply, Site), Failure> {
    let client = Client::from_options(&how.options).await?;
    let base = client.call(ShowConfigCommittedRequest {}).await?;
    let public_key = client.call(ShowPeersRequest::default()).await?.public_key;
    let public_key = public_key.as_deref().and_then(PublicKey::parse);
    let leases = fetch_uplink_addresses(&client).await?;
    let site = Site::read(
        &base.text,
        &base.router,
        public_key,
        &leases,
        base.unix_ms / 1_000,
    )?;
    Ok((base, site))
}

async fn fetch_uplink_addresses(client: &Client<'_>) -> Result<Vec<(Name, IpNet)>, Failure> {
    let parse = |name: &str, address: &str| Some((Name::from(name), address.parse().ok()?));
    let reply = client.call(ShowUplinksRequest {}).await?;
    let uplinks = reply.uplinks.iter();
    let addresses = uplinks.flat_map(|uplink| {
        uplink
            .addresses
            .iter()
            .filter_map(|it| parse(&uplink.name, it))
    });
    Ok(addresses.collect())
}

fn read_token(args: &JoinPeerArgs) -> Result<String, Failure> {
    if let Some(file) = &args.file {
        let text = read_regular_file(file, MAX_TOKEN_BYTES);
        return text.map_err(|cause| Failure::unreadable(file, cause));
    }
    if let Some(token) = args.token.as_ref().filter(|it| *it != "-") {
        return Ok(token.clone());
    }
    let unreadable = |error| Failure::command(format!("cannot read the token: {error}"));
    if io::stdin().is_terminal() {
        return crate::shell::ask_password("Token: ").map_err(unreadable);
    }
    // In a script of the shell, the following lines are commands.
    let mut line = Vec::new();
    let mut input = io::stdin().lock().take(MAX_TOKEN_BYTES as u64 + 1);
    input.read_until(b'\n', &mut line).map_err(unreadable)?;
    Ok(String::from_utf8_lossy(&line).into_owned())
}

/// The output of a command that has nothing to commit. In JSON it has the form of a commit's reply.
fn unchanged_output(base: ConfigReply, how: &CommitOptions) -> Result<CliOutput, Failure> {
    if !how.options.json {
        return Ok("There is nothing to commit.\n".to_owned().into());
    }
    let reply = CommitConfigReply {
        node: base.node,
        router: base.router,
        unix_ms: base.unix_ms,
        outcome: "unchanged".to_owned(),
        revision: base.revision,
        base: base.revision,
        ..CommitConfigReply::default()
    };
    CliOutput::from_reply(&reply, true)
}

/// Adds the notes and the token of `change` to the output of its commit. A dry run has no token, because the hub would
/// not accept it.
fn with_notes_and_token(
    mut page: CliOutput,
    mut change: PeerChange,
    how: &CommitOptions,
    has_token_on_stdout: bool,
) -> Result<CliOutput, Failure> {
    let token_and_key = change.token_and_branch_key.filter(|_| !how.dry_run);
    if !how.dry_run && !change.next_step.is_empty() {
        change.notes.push(change.next_step);
    }
    if how.options.json {
        let mut object: Map<String, Value> = serde_json::from_str(&page.out)?;
        object.insert("name".to_owned(), change.peer.as_str().into());
        object.insert("notes".to_owned(), change.notes.into());
        if let Some((token, key)) = token_and_key {
            object.insert("token".to_owned(), token.into());
            object.insert("public_key".to_owned(), key.to_string().into());
        }
        page.out = serde_json::to_string(&object)? + "\n";
        return Ok(page);
    }
    let notes: String = change.notes.iter().flat_map(|it| [it, "\n"]).collect();
    if has_token_on_stdout {
        let err = [page.out, page.err, notes].concat();
        let out = token_and_key.map_or_else(String::new, |(token, _)| token + "\n");
        return Ok(CliOutput { out, err });
    }
    page.out += &notes;
    Ok(page)
}

/// Joins `items` with commas, for a message.
fn comma_list(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<_> = items.into_iter().map(|it| it.to_string()).collect();
    items.join(", ")
}

/// Collects `items` in ascending order, without duplicates.
fn sorted_set<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let set: std::collections::BTreeSet<T> = items.into_iter().collect();
    set.into_iter().collect()
}
