//! `tandem create-admin`: commits an administrator and the API's addresses, and prints the web page's URLs.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

use config::edit::{Edit, Path};
use config::schema::access::{CAPABILITY, PASSWORD_HASH, WRITABLE_CONFIG_SUBTREE};
use config::schema::node::MIRROR;
use config::valid::Router;
use config::{Candidate, quote};
use proto::ops::{CommitConfigRequest, ShowCertificateRequest, ShowConfigCommittedRequest};

use crate::args::{DEFAULT_SOCKET, RequestOptions};
use crate::client::Client;
use crate::configure::submit_commit;
use crate::failure::Failure;
use crate::password;
use crate::show::{CliOutput, print_result};

const ADMIN_ROLE: &str = "administrator";
const ADMIN_CAPABILITIES: [&str; 2] = ["config-write", "provisioning"];
/// The characters of generated passwords: five bits each, omitting characters that look alike.
const PASSWORD_ALPHABET: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
const PASSWORD_LENGTH: usize = 20;

/// `tandem create-admin`.
#[derive(clap::Args, Clone, Debug)]
#[command(
    after_help = "A new user gets a random password, which is printed once. An existing user keeps theirs.
A node that has no api-address and no --address listens on 127.0.0.1.

Examples:
  tandem create-admin --interface lan
  tandem create-admin ann --address a=198.18.0.1 --address b=198.18.0.2 --ask-password"
)]
pub struct AdminArgs {
    /// The user's name.
    #[arg(default_value = "admin")]
    name: String,
    /// Serve the page on this network-interface, to the hosts in its subnets.
    #[arg(long, value_name = "NAME")]
    interface: Option<String>,
    /// Serve the page on this management address of a node. Repeat it for the other node.
    #[arg(long, value_name = "NODE=IP", value_parser = parse_node_address)]
    address: Vec<(String, IpAddr)>,
    /// Prompt for the password, and replace any existing one.
    #[arg(long)]
    ask_password: bool,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    /// API socket of the node (`api-socket` in node.toml).
    #[arg(long, value_name = "PATH", env = "TANDEM_SOCKET", default_value = DEFAULT_SOCKET)]
    socket: PathBuf,
}

fn parse_node_address(text: &str) -> Result<(String, IpAddr), &'static str> {
    text.split_once('=')
        .and_then(|(node, ip)| Some((node.to_owned(), ip.parse().ok()?)))
        .ok_or("expected a node and an address, such as a=198.18.0.1")
}

/// Runs `tandem create-admin`.
pub async fn run_create_admin(args: AdminArgs) -> ExitCode {
    print_result(Box::pin(create_admin(&args)).await, args.json)
}

async fn create_admin(args: &AdminArgs) -> Result<CliOutput, Failure> {
    let client = Client::connect(&args.socket, None).await?;
    let base = client.call(ShowConfigCommittedRequest {}).await?;
    let unreadable =
        || Failure::command("cannot read the node's configuration: use the same build as the node");
    let candidate = config::parse(&base.text).map_err(|_| unreadable())?;
    let valid = config::load_committed(&config::secrets::replace_masks_with_dummy_secrets(
        &base.text,
    ))
    .map_err(|_| unreadable())?;
    let router = valid.router(&base.router).ok_or_else(unreadable)?;
    let mut plan = AdminSetup {
        candidate,
        edits: Vec::new(),
        addresses: Vec::new(),
    };
    if let Some(interface) = &args.interface {
        plan.allow_web_access_on_interface(router, interface)?;
    }
    plan.set_api_addresses(router, &args.address)?;
    plan.add_role()?;
    let password = plan.add_user(args)?;
    let urls = plan.web_page_urls(router.api.port);
    let request = CommitConfigRequest {
        base: Some(base.revision),
        edits: plan.edits,
        comment: format!("create administrator {}", args.name),
        ..CommitConfigRequest::default()
    };
    let options = RequestOptions {
        json: args.json,
        socket: args.socket.clone(),
        node: None,
    };
    let reply = Box::pin(submit_commit(request, &options)).await?;
    if reply.outcome == "stale" {
        let why = "another commit came first, and nothing was changed: run the command again";
        return Err(Failure::command(why));
    }
    // The password must be printed even if this fails. The first connection may have timed out during the prompt.
    let certificate = match Client::from_options(&options).await {
        Ok(client) => client.call(ShowCertificateRequest {}).await,
        Err(failure) => Err(failure),
    };
    if args.json {
        let object = serde_json::json!({ "user": args.name, "password": password, "urls": urls, "revision": reply.revision });
        return Ok(CliOutput::from(format!("{object}\n")));
    }
    let mut lines: Vec<_> = urls.iter().map(|url| format!("URL:      {url}")).collect();
    lines.push(format!("User:     {}", args.name));
    lines.extend(
        password.map(|it| format!("Password: {it}\nSave the password: it cannot be shown again.")),
    );
    if plan.addresses.iter().all(IpAddr::is_loopback) {
        lines.push("Only the node itself can open this URL. For other hosts, repeat the command with --interface or --address.".to_owned());
    }
    lines.extend(certificate.unwrap_or_default().notes);
    Ok(CliOutput::from(lines.join("\n") + "\n"))
}

/// The configuration edits that `create-admin` commits, and the addresses that serve the web page afterwards.
struct AdminSetup {
    candidate: Candidate,
    edits: Vec<String>,
    addresses: Vec<IpAddr>,
}

impl AdminSetup {
    fn allow_web_access_on_interface(
        &mut self,
        router: &Router,
        name: &str,
    ) -> Result<(), Failure> {
        for node in &router.nodes {
            let at =
                config_path_below_authority(&format!("router {} node {}", router.name, node.name))?;
            if !self.candidate.values(&at, &MIRROR).is_empty() {
                continue;
            }
            for device in &node.device_interfaces {
                let interfaces = device.network_interfaces.iter();
                let named = interfaces.filter(|it| it.name.as_str() == name);
                for address in named.flat_map(|it| &it.addresses) {
                    let interface = if device.is_tunnel {
                        config_path_below_authority(&format!(
                            "router {} tunnel {name}",
                            router.name
                        ))?
                        .to_string()
                    } else {
                        format!(
                            "{at} device-interface {} network-interface {name}",
                            device.name
                        )
                    };
                    let policy = format!("{interface} host-service web access-policy");
                    let subnet = address.interface.subnet();
                    self.edits
                        .extend(subnet.map(|it| format!("{policy} {}", it.trunc())));
                    self.addresses.push(address.interface.ip);
                }
            }
        }
        if self.addresses.is_empty() {
            return Err(Failure::command(format!(
                "router {} has no network-interface {} with a static address: see 'tandem show interfaces'",
                router.name,
                quote(name)
            )));
        }
        Ok(())
    }

    fn set_api_addresses(
        &mut self,
        router: &Router,
        given: &[(String, IpAddr)],
    ) -> Result<(), Failure> {
        if let Some((name, _)) = given.iter().find(|(name, _)| router.node(name).is_none()) {
            let why = format!("router {} has no node {}", router.name, quote(name));
            return Err(Failure::command(why));
        }
        for node in &router.nodes {
            let named = given.iter().rfind(|(name, _)| name == node.name.as_str());
            let address = named.map(|(_, ip)| *ip).or(node.api_address);
            let address = address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
            self.edits.push(format!(
                "authority router {} node {} api-address {address}",
                router.name, node.name
            ));
            self.addresses.push(address);
        }
        Ok(())
    }

    /// Adds the administrator role. Fails if it exists with restricted rights, because other users may have it.
    fn add_role(&mut self) -> Result<(), Failure> {
        let role = config_path_below_authority(&format!("access-management role {ADMIN_ROLE}"))?;
        let granted = self.candidate.values(&role, &CAPABILITY);
        let is_granted = |needed: &&str| granted.iter().any(|it| it == needed);
        let is_full = ADMIN_CAPABILITIES.iter().all(is_granted)
            && self
                .candidate
                .list_entry_keys(&role, &WRITABLE_CONFIG_SUBTREE)
                .is_empty();
        if self.candidate.has_block_at(&role) && !is_full {
            return Err(Failure::command(format!(
                "role {ADMIN_ROLE} exists with restricted rights: rename it, or add the user in the shell"
            )));
        }
        self.edits
            .extend(ADMIN_CAPABILITIES.map(|it| format!("{role} capability {it}")));
        Ok(())
    }

    /// Adds the administrator user, and returns the password if one was generated.
    fn add_user(&mut self, args: &AdminArgs) -> Result<Option<String>, Failure> {
        let user =
            config_path_below_authority(&format!("access-management user {}", quote(&args.name)))?;
        self.edits.push(format!("{user} role {ADMIN_ROLE}"));
        let password: String = if args.ask_password {
            password::prompt_new_password(&self.candidate, crate::shell::ask_password)?
        } else if self.candidate.values(&user, &PASSWORD_HASH).is_empty() {
            let length = password::minimum_length(&self.candidate).max(PASSWORD_LENGTH);
            let letters = (0..length).filter_map(|_| {
                PASSWORD_ALPHABET.get(usize::from(rand::random::<u8>()) % PASSWORD_ALPHABET.len())
            });
            letters.copied().map(char::from).collect()
        } else {
            return Ok(None);
        };
        let hash = password::hash(&password)?;
        self.edits.push(format!("{user} password-hash {hash}"));
        Ok((!args.ask_password).then_some(password))
    }

    /// The URLs of the web page. Loopback addresses are omitted if there are others.
    fn web_page_urls(&self, port: u16) -> Vec<String> {
        let is_local = self.addresses.iter().all(IpAddr::is_loopback);
        let mut urls = Vec::new();
        for &ip in &self.addresses {
            let authority = SocketAddr::new(ip, port).to_string();
            let url = format!("https://{}/", authority.trim_end_matches(":443"));
            if (is_local || !ip.is_loopback()) && !urls.contains(&url) {
                urls.push(url);
            }
        }
        urls
    }
}

/// Parses a configuration path below `authority`.
fn config_path_below_authority(words: &str) -> Result<Path, Failure> {
    let edit = Edit::read(&format!("authority {words}")).map_err(Failure::command)?;
    Ok(edit.path().clone())
}
