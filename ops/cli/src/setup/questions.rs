//! The options of `tandem setup`, and the prompts for missing ones.

use std::io::{BufRead, Write};
use std::net::Ipv4Addr;

use clap::Args;
use config::schema::Kind;
use ipnet::Ipv4Net;

use super::prompter::{OptionPrompt, Prompter};
use super::site::{IpPair, SiteSettings, WanAddress};
use super::uplink::UplinkOptions;
use crate::failure::Failure;

const LAN_PROMPT: OptionPrompt = ("lan", "LAN device");
const LAN_IP_PROMPT: OptionPrompt = ("lan-address", "LAN gateway address (IP/LENGTH)");
const NODE_IPS_PROMPT: OptionPrompt = ("node-addresses", "Unused LAN addresses for nodes a and b");
const WAN_PROMPT: OptionPrompt = ("wan", "WAN device");
const WAN_IP_PROMPT: OptionPrompt = ("wan-address", "WAN address (IP/LENGTH, dhcp or pppoe)");
const GATEWAY_PROMPT: OptionPrompt = ("gateway", "Provider's router");
const DHCP_PROMPT: OptionPrompt = ("dhcp-range", "DHCP range for the LAN (IP-IP)");
const DNS_PROMPT: OptionPrompt = ("dns", "Upstream DNS server");
const HA_IPS_PROMPT: OptionPrompt = ("ha-addresses", "HA link addresses of nodes a and b");

#[derive(Args, Clone, Debug)]
pub(super) struct SiteOptions {
    /// The router's name. Give each site its own.
    #[arg(long, value_name = "NAME", default_value = "pair", value_parser = parse_name)]
    router: String,
    /// The Linux device of the LAN, on both nodes.
    #[arg(long, value_name = "DEVICE", value_parser = parse_device)]
    lan: Option<String>,
    /// The gateway address that LAN hosts use.
    #[arg(long, value_name = "IP/LENGTH", value_parser = parse_prefix)]
    lan_address: Option<Ipv4Net>,
    /// The LAN addresses of nodes a and b; by default the two next to the gateway address.
    #[arg(long, value_name = "IP,IP", value_parser = parse_ip_pair)]
    node_addresses: Option<IpPair>,
    /// The Linux device of the uplink, on both nodes.
    #[arg(long, value_name = "DEVICE", value_parser = parse_device)]
    wan: Option<String>,
    /// The uplink's address, 'dhcp' or 'pppoe'.
    #[arg(long, value_name = "IP/LENGTH", value_parser = parse_uplink)]
    wan_address: Option<UplinkAddress>,
    /// The provider's router, for a static uplink.
    #[arg(long, value_name = "IP", value_parser = parse_ipv4)]
    gateway: Option<Ipv4Addr>,
    #[command(flatten)]
    uplink: UplinkOptions,
    /// Run a DHCP server with this range, and a DNS forwarder, on the LAN.
    #[arg(long, value_name = "IP-IP", value_parser = parse_ip_pair)]
    dhcp_range: Option<IpPair>,
    /// Forward the LAN's DNS queries to these servers; by default those of a DHCP or PPPoE uplink.
    #[arg(long, value_name = "IP", value_delimiter = ',', value_parser = parse_ipv4)]
    dns: Vec<Ipv4Addr>,
    /// The VRID of the LAN; the uplink gets the next one.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..255))]
    vrid: u8,
    /// The addresses of nodes a and b on the HA link, for the printed commands; by default 198.18.0.1,198.18.0.2.
    #[arg(long, value_name = "IP,IP", value_parser = parse_ip_pair)]
    ha_addresses: Option<IpPair>,
    /// Ask only for the devices, their addresses and the DHCP range, and use the other defaults.
    #[arg(long)]
    brief: bool,
}

#[derive(Clone, Copy, Debug)]
enum UplinkAddress {
    Dhcp,
    Pppoe,
    Static(Ipv4Net),
}

impl SiteOptions {
    /// Prompts for the missing options, and returns the site's settings. If both the LAN and the WAN device and their
    /// addresses were given, it does not prompt for optional values.
    pub(super) fn prompt_for_missing(
        self,
        input: &mut dyn BufRead,
        output: &mut dyn Write,
        is_terminal: bool,
    ) -> Result<SiteSettings, Failure> {
        let asks_optional = self.lan.is_none()
            || self.lan_address.is_none()
            || self.wan.is_none()
            || self.wan_address.is_none();
        let mut prompt = Prompter {
            input,
            output,
            asks_optional: asks_optional && !self.brief,
            is_terminal,
        };
        let lan_device = prompt.get_or_ask(self.lan, LAN_PROMPT, None, parse_device)?;
        let lan_address = prompt.get_or_ask(self.lan_address, LAN_IP_PROMPT, None, parse_prefix)?;
        let node_ips = default_node_ips(lan_address);
        let default = node_ips.as_deref();
        let node_addresses =
            prompt.get_or_ask(self.node_addresses, NODE_IPS_PROMPT, default, parse_ip_pair)?;
        let wan_device = prompt.get_or_ask(self.wan, WAN_PROMPT, None, parse_device)?;
        let uplink = prompt.get_or_ask(self.wan_address, WAN_IP_PROMPT, None, parse_uplink)?;
        if !matches!(uplink, UplinkAddress::Pppoe) && self.uplink.has_pppoe_options() {
            return Err(Failure::command(
                "--pppoe-user and --pppoe-password-file need --wan-address pppoe",
            ));
        }
        let wan_address = match uplink {
            UplinkAddress::Static(own) => {
                let gateway = prompt.get_or_ask(self.gateway, GATEWAY_PROMPT, None, parse_ipv4)?;
                WanAddress::Static(own, gateway)
            }
            UplinkAddress::Dhcp | UplinkAddress::Pppoe if self.gateway.is_some() => {
                let why = "a PPPoE or DHCP uplink learns its gateway; remove --gateway";
                return Err(Failure::command(why));
            }
            UplinkAddress::Dhcp => WanAddress::Dhcp,
            UplinkAddress::Pppoe => self.uplink.pppoe_credentials(&mut prompt)?,
        };
        prompt.asks_optional = asks_optional;
        let dhcp_range = prompt.get_or_ask_optional(self.dhcp_range, DHCP_PROMPT, parse_ip_pair)?;
        prompt.asks_optional &= !self.brief;
        let mut dns = self.dns;
        if dns.is_empty() && dhcp_range.is_some() && matches!(wan_address, WanAddress::Static(..)) {
            dns.push(prompt.get_or_ask(None, DNS_PROMPT, None, parse_ipv4)?);
        }
        let default = Some("198.18.0.1,198.18.0.2");
        let ha_addresses =
            prompt.get_or_ask(self.ha_addresses, HA_IPS_PROMPT, default, parse_ip_pair)?;
        // These questions come last and have defaults, so a script may end its input before them.
        let uplink = self.uplink.prompt_for_missing(&mut prompt, &wan_address)?;
        Ok(SiteSettings {
            router: self.router,
            lan_device,
            lan_address,
            node_addresses,
            wan_device,
            wan_address,
            uplink,
            dhcp_range,
            dns,
            vrid: self.vrid,
            ha_addresses,
        })
    }
}

/// The default LAN addresses of the two nodes: the two host addresses above the gateway's, or else the two below it.
fn default_node_ips(gateway: Ipv4Net) -> Option<String> {
    let host = |offset| {
        let ip = Ipv4Addr::from(u32::from(gateway.addr()).checked_add_signed(offset)?);
        (gateway.network() < ip && ip < gateway.broadcast()).then_some(ip)
    };
    let (a, b) = host(1).zip(host(2)).or(host(-2).zip(host(-1)))?;
    Some(format!("{a},{b}"))
}

fn parse_name(text: &str) -> Result<String, String> {
    Kind::Name.check(text).map_err(|fault| fault.next_step)?;
    Ok(text.to_owned())
}

fn parse_device(text: &str) -> Result<String, String> {
    Kind::Device.check(text).map_err(|fault| fault.next_step)?;
    Ok(text.to_owned())
}

fn parse_ipv4(text: &str) -> Result<Ipv4Addr, String> {
    let address = text.trim().parse();
    address.map_err(|_| "expected an IPv4 address".to_owned())
}

fn parse_prefix(text: &str) -> Result<Ipv4Net, String> {
    text.parse()
        .map_err(|_| "expected an address and prefix length, such as 192.0.2.1/24".to_owned())
}

fn parse_uplink(text: &str) -> Result<UplinkAddress, String> {
    if text.eq_ignore_ascii_case("dhcp") {
        Ok(UplinkAddress::Dhcp)
    } else if text.eq_ignore_ascii_case("pppoe") {
        Ok(UplinkAddress::Pppoe)
    } else {
        parse_prefix(text).map(UplinkAddress::Static)
    }
}

fn parse_ip_pair(text: &str) -> Result<IpPair, String> {
    let (first, second) = text
        .split_once([',', '-'])
        .ok_or("expected two IPv4 addresses, separated by ',' or '-'")?;
    Ok(IpPair(parse_ipv4(first)?, parse_ipv4(second)?))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    const STATIC_UPLINK_ARGS: &str =
        "--lan lan0 --lan-address 192.0.2.254/24 --wan wan0 --wan-address 203.0.113.1/30";
    const PPPOE_UPLINK_ARGS: &str = "--lan lan0 --lan-address 192.0.2.254/24 --wan wan0 --wan-address pppoe --pppoe-user 1#2@isp";

    #[derive(Parser)]
    struct TestCommand {
        #[command(flatten)]
        answers: SiteOptions,
    }

    fn generate_config(options: &str, input: &str) -> Result<String, String> {
        let answers =
            TestCommand::try_parse_from(["setup"].into_iter().chain(options.split_whitespace()))
                .unwrap()
                .answers;
        answers
            .prompt_for_missing(&mut input.as_bytes(), &mut Vec::new(), false)
            .and_then(|it| it.configuration())
            .map_err(|it| it.to_string())
    }

    #[test]
    fn prompted_answers_and_options_generate_the_same_configuration() {
        let text =
            generate_config(&format!("{STATIC_UPLINK_ARGS} --gateway 203.0.113.2"), "").unwrap();
        assert_eq!(
            generate_config(
                "",
                "lan0\nmistake\n192.0.2.254/24\n\nwan0\n203.0.113.1/30\n203.0.113.2\n\n\n"
            )
            .unwrap(),
            text
        );
        assert!(text.contains("utility-ip-address 192.0.2.253"));
        assert_eq!(config::check(&text).unwrap().warnings(), []);
    }

    #[test]
    fn brief_setup_asks_for_devices_addresses_and_the_dhcp_range() {
        let options = "--lan lan0 --lan-address 192.0.2.1/24 --wan wan0 --wan-address dhcp --dhcp-range 192.0.2.9-192.0.2.99";
        let answers = "lan0\n192.0.2.1/24\nwan0\ndhcp\n192.0.2.9-192.0.2.99\n7\n7\n";
        assert_eq!(
            generate_config("--brief", answers).unwrap(),
            generate_config(options, "").unwrap()
        );
    }

    #[test]
    fn dhcp_server_is_valid_with_a_static_or_dhcp_uplink() {
        for uplink in [
            STATIC_UPLINK_ARGS.replace("203.0.113.1/30", "dhcp"),
            format!("{STATIC_UPLINK_ARGS} --gateway 203.0.113.2 --dns 198.51.100.53"),
        ] {
            let text = generate_config(
                &format!("{uplink} --dhcp-range 192.0.2.100-192.0.2.199"),
                "",
            )
            .unwrap();
            assert!(text.contains("address-pool 192.0.2.100 end-address 192.0.2.199"));
            assert_eq!(config::check(&text).unwrap().warnings(), []);
        }
    }

    #[test]
    fn prompted_answers_and_options_generate_the_same_broadband_uplink() {
        let (password, mac) = (r#"a "b" #c\"#, "--wan-mac 02:00:00:00:00:07");
        let options = format!(
            "{PPPOE_UPLINK_ARGS} {mac} --dhcp-range 192.0.2.9-192.0.2.99 --wan-vlan 7 --ipv6 --upload-rate 20mbit --download-rate 1gbit"
        );
        let text = generate_config(&options, &format!("{password}\r\n")).unwrap();
        let answers = format!(
            "lan0\n192.0.2.254/24\n\nwan0\npppoe\n1#2@isp\n{password}\n192.0.2.9-192.0.2.99\n\n7\nyes\n20\n20mbit\n1gbit\n\n"
        );
        assert_eq!(generate_config(mac, &answers).unwrap(), text);
        let valid = config::check(&text).unwrap();
        assert_eq!(valid.warnings(), []);
        let devices = &valid.routers()[0].nodes[1].device_interfaces;
        let wan = &devices
            .iter()
            .find(|it| it.name.as_str() == "wan")
            .unwrap()
            .network_interfaces[0];
        assert_eq!(wan.pppoe.as_ref().unwrap().user_name, "1#2@isp");
        assert!(wan.ipv6_client.is_some() && wan.shaping.is_some());
        assert!(text.contains(&config::quote(password)));
        assert!(!config::secrets::mask_secrets(&text).contains("#c"));
    }

    #[test]
    fn each_pppoe_site_gets_its_own_mac_address() {
        let [one, other] = [(); 2].map(|()| generate_config(PPPOE_UPLINK_ARGS, "x\n").unwrap());
        assert!(one.contains("shared-phys-address 02:"));
        assert_ne!(one, other);
    }

    #[test]
    fn ipv6_is_valid_with_a_static_or_dhcp_uplink() {
        for uplink in ["dhcp", "203.0.113.1/30 --gateway 203.0.113.2"] {
            let options = STATIC_UPLINK_ARGS.replace("203.0.113.1/30", uplink) + " --ipv6";
            let text = generate_config(&options, "").unwrap();
            assert_eq!(config::check(&text).unwrap().warnings(), []);
        }
    }

    #[test]
    fn error_for_an_unusable_password_does_not_repeat_it() {
        for password in ["", "swordfish\u{7}", &"swordfish".repeat(40)] {
            let error = generate_config(PPPOE_UPLINK_ARGS, password).unwrap_err();
            assert!(
                error.contains("nothing was written") && !error.contains("swordfish"),
                "{error}"
            );
        }
    }

    #[test]
    fn setup_errors_name_the_missing_option_or_conflicting_value() {
        assert!(
            generate_config(STATIC_UPLINK_ARGS, "")
                .unwrap_err()
                .contains("--gateway")
        );
        assert!(
            generate_config(STATIC_UPLINK_ARGS, "198.51.100.1\n")
                .unwrap_err()
                .contains("not in 203.0.113.0/30")
        );
    }
}
