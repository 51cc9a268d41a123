//! The options of `tandem setup`, and the questions for those that are missing.

use std::io::{BufRead, Read as _, Write};
use std::net::Ipv4Addr;

use clap::Args;
use config::schema::Kind;
use ipnet::Ipv4Net;

use super::site::{Pair, Site};
use crate::failure::Failure;

const ATTEMPTS: usize = 5;
const MAX_ANSWER_BYTES: u64 = 1_024;

/// An option's name and its prompt.
type Question = (&'static str, &'static str);

const LAN: Question = ("lan", "LAN device");
const LAN_ADDRESS: Question = ("lan-address", "LAN gateway address (IP/LENGTH)");
const NODE_ADDRESSES: Question = ("node-addresses", "Unused LAN addresses for nodes a and b");
const WAN: Question = ("wan", "WAN device");
const WAN_ADDRESS: Question = ("wan-address", "WAN address (IP/LENGTH or dhcp)");
const GATEWAY: Question = ("gateway", "Provider's router");
const DHCP_RANGE: Question = ("dhcp-range", "DHCP range for the LAN (IP-IP)");
const DNS: Question = ("dns", "Upstream DNS server");
const HA_ADDRESSES: Question = ("ha-addresses", "HA link addresses of nodes a and b");

#[derive(Args, Clone, Debug)]
pub(super) struct Answers {
    /// The Linux device of the LAN, on both nodes.
    #[arg(long, value_name = "DEVICE", value_parser = device)]
    lan: Option<String>,
    /// The gateway address that LAN hosts use.
    #[arg(long, value_name = "IP/LENGTH", value_parser = prefix)]
    lan_address: Option<Ipv4Net>,
    /// The LAN addresses of nodes a and b; by default the two next to the gateway address.
    #[arg(long, value_name = "IP,IP", value_parser = pair)]
    node_addresses: Option<Pair>,
    /// The Linux device of the uplink, on both nodes.
    #[arg(long, value_name = "DEVICE", value_parser = device)]
    wan: Option<String>,
    /// The uplink's address, or 'dhcp'.
    #[arg(long, value_name = "IP/LENGTH", value_parser = uplink)]
    wan_address: Option<Uplink>,
    /// The provider's router, for a static uplink.
    #[arg(long, value_name = "IP", value_parser = address)]
    gateway: Option<Ipv4Addr>,
    /// Run a DHCP server with this range, and a DNS forwarder, on the LAN.
    #[arg(long, value_name = "IP-IP", value_parser = pair)]
    dhcp_range: Option<Pair>,
    /// Forward the LAN's DNS queries to these servers; by default those of a DHCP uplink.
    #[arg(long, value_name = "IP", value_delimiter = ',', value_parser = address)]
    dns: Vec<Ipv4Addr>,
    /// The VRID of the LAN; the uplink gets the next one.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..255))]
    vrid: u8,
    /// The addresses of nodes a and b on the HA link, for the printed commands; by default 198.18.0.1,198.18.0.2.
    #[arg(long, value_name = "IP,IP", value_parser = pair)]
    ha_addresses: Option<Pair>,
}

#[derive(Clone, Copy, Debug)]
enum Uplink {
    Dhcp,
    Static(Ipv4Net),
}

impl Answers {
    /// Asks for missing values. It asks for optional ones only if a device or its address is missing too.
    pub(super) fn complete(
        self,
        input: &mut dyn BufRead,
        output: &mut dyn Write,
    ) -> Result<Site, Failure> {
        let asks_optional = self.lan.is_none()
            || self.lan_address.is_none()
            || self.wan.is_none()
            || self.wan_address.is_none();
        let mut prompt = Prompt {
            input,
            output,
            asks_optional,
        };
        let lan = prompt.ask(self.lan, LAN, None, device)?;
        let lan_address = prompt.ask(self.lan_address, LAN_ADDRESS, None, prefix)?;
        let default = neighbors(lan_address);
        let node_addresses = prompt.ask(
            self.node_addresses,
            NODE_ADDRESSES,
            default.as_deref(),
            pair,
        )?;
        let wan = prompt.ask(self.wan, WAN, None, device)?;
        let static_uplink = match prompt.ask(self.wan_address, WAN_ADDRESS, None, uplink)? {
            Uplink::Static(own) => Some((own, prompt.ask(self.gateway, GATEWAY, None, address)?)),
            Uplink::Dhcp if self.gateway.is_some() => {
                return Err(Failure::command(
                    "a DHCP uplink learns its gateway; remove --gateway",
                ));
            }
            Uplink::Dhcp => None,
        };
        let dhcp_range = prompt.ask(self.dhcp_range.map(Some), DHCP_RANGE, Some("none"), range)?;
        let mut dns = self.dns;
        if dns.is_empty() && dhcp_range.is_some() && static_uplink.is_some() {
            dns.push(prompt.ask(None, DNS, None, address)?);
        }
        let default = Some("198.18.0.1,198.18.0.2");
        let ha_addresses = prompt.ask(self.ha_addresses, HA_ADDRESSES, default, pair)?;
        Ok(Site {
            lan,
            lan_address,
            node_addresses,
            wan,
            static_uplink,
            dhcp_range,
            dns,
            vrid: self.vrid,
            ha_addresses,
        })
    }
}

struct Prompt<'a> {
    input: &'a mut dyn BufRead,
    output: &'a mut dyn Write,
    asks_optional: bool,
}

impl Prompt<'_> {
    fn ask<T>(
        &mut self,
        given: Option<T>,
        (option, question): Question,
        default: Option<&str>,
        parse: fn(&str) -> Result<T, String>,
    ) -> Result<T, Failure> {
        if let Some(value) = given.or_else(|| parse(default.filter(|_| !self.asks_optional)?).ok())
        {
            return Ok(value);
        }
        let hint = default.map(|it| format!(" [{it}]")).unwrap_or_default();
        for _ in 0..ATTEMPTS {
            write!(self.output, "{question}{hint}: ")?;
            self.output.flush()?;
            let mut line = Vec::new();
            let mut input = (&mut self.input).take(MAX_ANSWER_BYTES);
            if input.read_until(b'\n', &mut line)? == 0 {
                writeln!(self.output)?;
                if default.is_none() {
                    break;
                }
            }
            let line = String::from_utf8_lossy(&line);
            let answer = line.trim();
            match parse(default.filter(|_| answer.is_empty()).unwrap_or(answer)) {
                Ok(value) => return Ok(value),
                Err(reason) => writeln!(self.output, "{reason}")?,
            }
        }
        Err(Failure::command(format!(
            "no valid answer, and nothing was written; pass --{option}"
        )))
    }
}

/// The two host addresses above the gateway's, or else the two below it.
fn neighbors(gateway: Ipv4Net) -> Option<String> {
    let host = |offset| {
        let ip = Ipv4Addr::from(u32::from(gateway.addr()).checked_add_signed(offset)?);
        (gateway.network() < ip && ip < gateway.broadcast()).then_some(ip)
    };
    let (a, b) = host(1).zip(host(2)).or(host(-2).zip(host(-1)))?;
    Some(format!("{a},{b}"))
}

fn device(text: &str) -> Result<String, String> {
    Kind::Device
        .check(text)
        .map(|()| text.to_owned())
        .map_err(|fault| fault.next_step)
}

fn address(text: &str) -> Result<Ipv4Addr, String> {
    text.trim()
        .parse()
        .map_err(|_| "expected an IPv4 address".to_owned())
}

fn prefix(text: &str) -> Result<Ipv4Net, String> {
    text.parse()
        .map_err(|_| "expected an address and prefix length, such as 192.0.2.1/24".to_owned())
}

fn uplink(text: &str) -> Result<Uplink, String> {
    if text.eq_ignore_ascii_case("dhcp") {
        Ok(Uplink::Dhcp)
    } else {
        prefix(text).map(Uplink::Static)
    }
}

fn pair(text: &str) -> Result<Pair, String> {
    let (first, second) = text
        .split_once([',', '-'])
        .ok_or("expected two IPv4 addresses, separated by ',' or '-'")?;
    Ok(Pair(address(first)?, address(second)?))
}

fn range(text: &str) -> Result<Option<Pair>, String> {
    (text != "none").then(|| pair(text)).transpose()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    const STATIC: &str =
        "--lan lan0 --lan-address 192.0.2.254/24 --wan wan0 --wan-address 203.0.113.1/30";

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        answers: Answers,
    }

    fn setup(options: &str, input: &str) -> Result<String, String> {
        let answers =
            Command::try_parse_from(["setup"].into_iter().chain(options.split_whitespace()))
                .unwrap()
                .answers;
        answers
            .complete(&mut input.as_bytes(), &mut Vec::new())
            .and_then(|it| it.configuration())
            .map_err(|it| it.to_string())
    }

    #[test]
    fn answers_and_options_give_the_same_file() {
        let text = setup(&format!("{STATIC} --gateway 203.0.113.2"), "").unwrap();
        assert_eq!(
            setup(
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
    fn both_kinds_of_uplink_allow_a_dhcp_server() {
        for uplink in [
            STATIC.replace("203.0.113.1/30", "dhcp"),
            format!("{STATIC} --gateway 203.0.113.2 --dns 198.51.100.53"),
        ] {
            let text = setup(
                &format!("{uplink} --dhcp-range 192.0.2.100-192.0.2.199"),
                "",
            )
            .unwrap();
            assert!(text.contains("address-pool 192.0.2.100 end-address 192.0.2.199"));
            assert_eq!(config::check(&text).unwrap().warnings(), []);
        }
    }

    #[test]
    fn missing_and_conflicting_values_are_named() {
        assert!(setup(STATIC, "").unwrap_err().contains("--gateway"));
        assert!(
            setup(STATIC, "198.51.100.1\n")
                .unwrap_err()
                .contains("not in 203.0.113.0/30")
        );
    }
}
