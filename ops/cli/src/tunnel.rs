//! `tandem tunnel`: adds and removes VPN users, each with one ordinary commit.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use proto::ops::{
    CommitConfigRequest, PrepareObjectRequest, PrepareTunnelUserReply, PrepareTunnelUserRequest,
};
use serde_json::{Map, Value};

use crate::args::CommitOptions;
use crate::client::Client;
use crate::configure::{
    commit_output, commit_request_from_options, format_unseen_commit_warnings, send_commit,
};
use crate::failure::Failure;
use crate::show::{CliOutput, CommandResult, print_result};

/// The light border around a QR code, in modules (ISO/IEC 18004).
const QUIET_ZONE: usize = 4;

/// Add and remove the users of a tunnel.
#[derive(Clone, Debug, Subcommand)]
pub enum TunnelCommand {
    /// Add a user, and print the client's configuration, for WireGuard also as a QR code.
    #[command(
        after_help = "The configuration goes to standard output, and has the only copy of the user's private key.

Examples:
  tandem tunnel add-user vpn phone
  tandem tunnel add-user vpn laptop --public-address vpn.example.com --all-traffic > laptop.conf
  tandem tunnel add-user staff ann --protocol ikev2 --profile apple > ann.mobileconfig"
    )]
    AddUser(AddUserArgs),
    /// Remove a user, who loses access at once.
    #[command(after_help = "Examples:\n  tandem tunnel remove-user vpn phone")]
    RemoveUser(UserArgs),
}

/// A user of a tunnel, and the options of the commit.
#[derive(Args, Clone, Debug)]
pub struct UserArgs {
    /// The tunnel's name. 'add-user' creates a tunnel that does not exist.
    tunnel: String,
    /// The name of the user's device.
    name: String,
    #[command(flatten)]
    how: CommitOptions,
}

/// Arguments of `tandem tunnel add-user`.
#[derive(Args, Clone, Debug)]
pub struct AddUserArgs {
    /// The address or DNS name that the client connects to [default: the tunnel's public-address, or the uplink's].
    #[arg(long, value_name = "HOST")]
    public_address: Option<String>,
    /// The only networks that the router lets this user reach [default: what the tunnel's firewall rules allow, which
    /// for a new tunnel is the LAN].
    #[arg(long = "network", value_name = "PREFIX", value_delimiter = ',')]
    networks: Vec<String>,
    /// The client sends everything through the tunnel, and may use the uplinks.
    #[arg(long)]
    all_traffic: bool,
    /// The subnet of a new tunnel [default: a free /24 in 10.200.0.0/16].
    #[arg(long, value_name = "PREFIX")]
    subnet: Option<String>,
    /// wireguard, ikev2 or openvpn [default: that of the tunnel, or for a new one wireguard].
    #[arg(long)]
    protocol: Option<String>,
    /// The device of an IKEv2 user: apple, windows or other [default: other].
    #[arg(long, value_name = "DEVICE")]
    profile: Option<String>,
    /// The date from which the user is refused, such as 2027-03-31.
    #[arg(long, value_name = "DATE")]
    expires: Option<String>,
    #[command(flatten)]
    user: UserArgs,
}

/// Runs `tandem tunnel …`, prints the result and returns the exit status.
pub async fn run_tunnel(command: TunnelCommand) -> ExitCode {
    let (TunnelCommand::AddUser(AddUserArgs { user, .. }) | TunnelCommand::RemoveUser(user)) =
        &command;
    print_result(Box::pin(change_user(&command)).await, user.how.options.json)
}

/// Executes a `tunnel` command and returns its output.
pub(crate) async fn change_user(command: &TunnelCommand) -> Result<CommandResult, Failure> {
    match command {
        TunnelCommand::AddUser(args) => add_user(args).await,
        TunnelCommand::RemoveUser(user) => {
            let mut request = commit_request_from_options(&user.how);
            let preparation = PrepareObjectRequest {
                kind: "vpn-user".to_owned(),
                name: user.name.clone(),
                fields: [("tunnel".to_owned(), user.tunnel.clone())].into(),
                action: "delete".to_owned(),
                base: request.base,
                text: None,
            };
            let prepared = Client::from_options(&user.how.options)
                .await?
                .call(preparation)
                .await?;
            (request.base, request.edits) = (Some(prepared.base), prepared.edits);
            let mut done = commit(request, user, "remove-user").await?;
            done.output
                .err
                .extend(prepared.notes.iter().flat_map(|it| [it, "\n"]));
            Ok(done)
        }
    }
}

async fn add_user(args: &AddUserArgs) -> Result<CommandResult, Failure> {
    let how = &args.user.how;
    let mut request = commit_request_from_options(how);
    let preparation = PrepareTunnelUserRequest {
        name: args.user.name.clone(),
        tunnel: Some(args.user.tunnel.clone()),
        base: request.base,
        text: None,
        public_address: args.public_address.clone(),
        networks: args.networks.clone(),
        all_traffic: args.all_traffic,
        subnet: args.subnet.clone(),
        protocol: args.protocol.clone(),
        profile: args.profile.clone(),
        expires: args.expires.clone(),
    };
    let mut user = Client::from_options(&how.options)
        .await?
        .call(preparation)
        .await?;
    (request.base, request.edits) = (Some(user.base), std::mem::take(&mut user.edits));
    let done = commit(request, &args.user, "add-user").await?;
    // The router does not accept the key of a dry run.
    if done.exit != 0 || how.dry_run {
        return Ok(done);
    }
    Ok(with_client_config(done.output, user, how.options.json)?.into())
}

async fn commit(
    mut request: CommitConfigRequest,
    user: &UserArgs,
    verb: &str,
) -> Result<CommandResult, Failure> {
    if request.comment.is_empty() {
        request.comment = format!("tunnel {verb} {} {}", user.tunnel, user.name);
    }
    let reply = send_commit(request, &user.how).await?;
    let mut done = commit_output(&reply, "the change", &user.how, "Run the command again")?;
    if !user.how.options.json {
        done.output.err += &format_unseen_commit_warnings(&reply, &[]);
    }
    Ok(done)
}

fn with_client_config(
    mut page: CliOutput,
    user: PrepareTunnelUserReply,
    json: bool,
) -> Result<CliOutput, Failure> {
    if json {
        let mut object: Map<String, Value> = serde_json::from_str(&page.out)?;
        object.insert("client_config".to_owned(), user.client_config.into());
        object.insert("public_key".to_owned(), user.public_key.into());
        object.insert("addresses".to_owned(), user.addresses.into());
        object.insert("qr_rows".to_owned(), user.qr_rows.into());
        object.insert("notes".to_owned(), user.notes.into());
        page.out = serde_json::to_string(&object)? + "\n";
        return Ok(page);
    }
    let notes: String = user.notes.iter().flat_map(|it| [it, "\n"]).collect();
    let reminder = if user.public_key.is_empty() {
        "Save the profile now: the router does not show a password again.\n".to_owned()
    } else {
        let code = draw_qr_code(&user.qr_rows);
        format!(
            "Save the configuration or scan its code now: the router does not keep the private key.\n{code}"
        )
    };
    let err = [page.out, page.err, notes, reminder].concat();
    Ok(CliOutput {
        out: user.client_config,
        err,
    })
}

/// Draws two rows of modules per line. The blocks are the light modules, which suits a dark terminal.
pub(crate) fn draw_qr_code(rows: &[String]) -> String {
    if rows.is_empty() {
        return "The configuration is too long for a QR code.\n".to_owned();
    }
    let module = |x: usize, y: usize| {
        rows.get(y.checked_sub(QUIET_ZONE)?)?
            .as_bytes()
            .get(x.checked_sub(QUIET_ZONE)?)
    };
    let character = |x, y| match [y, y + 1].map(|row| module(x, row) == Some(&b'1')) {
        [false, false] => '█',
        [false, true] => '▀',
        [true, false] => '▄',
        [true, true] => ' ',
    };
    let size = rows.len() + 2 * QUIET_ZONE;
    (0..size)
        .step_by(2)
        .flat_map(|y| (0..size).map(move |x| character(x, y)).chain(['\n']))
        .collect()
}
