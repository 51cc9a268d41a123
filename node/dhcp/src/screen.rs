//! Applies the block lists to queries and answers, and removes private addresses from public answers.
//!
//! dnsmasq could do neither: its lists apply to all networks, and it takes the documentation blocks for private ones.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use config::fetched::names::domain_key;
use config::valid::{BuiltInAddresses, DnsBlockList, name_and_parent_domains};
use hickory_proto::op::{Message, MessageType, ResponseCode};
use hickory_proto::rr::rdata::svcb::SvcParamValue;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use ipnet::IpNet;
use session::policy::RangeSet;
use types::Giid;

use crate::dns_message::Summary;
use crate::plan::Plan;
use crate::zones::PRIVATE_DOMAINS;

/// The blocks that lead to the client itself or to its link.
const HOST_AND_LINK_PREFIXES: [&str; 5] = [
    "0.0.0.0/8",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "::/127",
    "fe80::/10",
];

static PRIVATE_PREFIXES: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    BuiltInAddresses::Private
        .prefixes()
        .chain(HOST_AND_LINK_PREFIXES.into_iter().flat_map(str::parse))
        .collect()
});

/// Why an answer was replaced.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Refusal {
    Blocked,
    PrivateAddress,
}

struct BlockList {
    settings: DnsBlockList,
    /// The interfaces that it applies to.
    interfaces: BTreeSet<Giid>,
    downloaded: Arc<RangeSet>,
}

#[derive(Default)]
pub(crate) struct Screen {
    lists: Vec<BlockList>,
    /// The names of records and DHCP clients.
    local_names: BTreeSet<String>,
    /// The domains whose names may have private addresses; `None` if all may.
    private_domains: Option<BTreeSet<String>>,
}

fn text_of(name: &Name) -> String {
    let mut text = name.to_ascii();
    text.truncate(text.trim_end_matches('.').len());
    text.make_ascii_lowercase();
    text
}

fn is_private(address: IpAddr) -> bool {
    PRIVATE_PREFIXES
        .iter()
        .any(|it| it.contains(&address.to_canonical()))
}

fn has_private_address(record: &Record) -> bool {
    let (RData::HTTPS(hickory_proto::rr::rdata::HTTPS(service)) | RData::SVCB(service)) =
        &record.data
    else {
        return record.data.ip_addr().is_some_and(is_private);
    };
    service.svc_params.iter().any(|(_, value)| {
        matches!(value, SvcParamValue::Ipv4Hint(hint) if hint.0.iter().any(|it| is_private(it.0.into())))
            || matches!(value, SvcParamValue::Ipv6Hint(hint) if hint.0.iter().any(|it| is_private(it.0.into())))
    })
}

impl Screen {
    /// `hosts` has the names of the DHCP clients, in the format of hosts(5).
    pub(crate) fn new(plan: &Plan, hosts: &str) -> Self {
        let (zones, names) = (&plan.dns_zones, &plan.dns_zones.names);
        let list = |settings: &DnsBlockList| {
            let interfaces = plan.interface_names.iter();
            let interfaces = interfaces
                .filter(|it| settings.interfaces.is_empty() || settings.interfaces.contains(it.1));
            BlockList {
                settings: settings.clone(),
                interfaces: interfaces.map(|it| *it.0).collect(),
                downloaded: plan
                    .downloaded_domains
                    .get(&settings.name)
                    .cloned()
                    .unwrap_or_default(),
            }
        };
        let clients = hosts
            .lines()
            .flat_map(|line| line.split(' ').skip(1))
            .map(str::to_ascii_lowercase);
        let domains = names
            .domains
            .keys()
            .cloned()
            .chain(PRIVATE_DOMAINS.map(str::to_owned))
            .chain(["localhost".to_owned()]);
        Self {
            lists: names.block_lists.iter().map(list).collect(),
            local_names: clients.chain(names.records.keys().cloned()).collect(),
            // A resolver inside the site has private names of its own.
            private_domains: (names.refuses_private_answers && !zones.has_site_resolver)
                .then(|| domains.collect()),
        }
    }

    fn lists_of(&self, interface: Giid) -> impl Iterator<Item = &BlockList> {
        self.lists
            .iter()
            .filter(move |it| it.interfaces.contains(&interface))
    }

    /// Whether a list of `interface` has `name`, and an exception neither for it nor for `asked`, which led to it.
    fn is_listed(&self, interface: Giid, name: &str, asked: &str) -> bool {
        let is_listed = |list: &BlockList| {
            let mut own = name_and_parent_domains(name);
            own.any(|it| {
                list.settings.domains.contains(it) || list.downloaded.contains(domain_key(it))
            }) && ![name, asked]
                .into_iter()
                .flat_map(name_and_parent_domains)
                .any(|it| list.settings.exceptions.contains(it))
        };
        !self.local_names.contains(asked) && self.lists_of(interface).any(is_listed)
    }

    /// Whether `query` from `interface` asks for a blocked name.
    pub(crate) fn blocks(&self, interface: Giid, query: &Summary) -> bool {
        let question = query.question.as_ref().filter(|_| !self.lists.is_empty());
        question
            .map(|it| text_of(&it.name))
            .is_some_and(|it| self.is_listed(interface, &it, &it))
    }

    /// The message that a client on `interface` gets in place of `answer`, if it does not get that.
    pub(crate) fn replace_answer(
        &self,
        interface: Option<Giid>,
        answer: &[u8],
    ) -> Option<(Refusal, Vec<u8>)> {
        let summary = Summary::read(answer, MessageType::Response)?;
        let question = summary.question.as_ref()?;
        let asked = text_of(&question.name);
        let is_public = self.private_domains.as_ref().is_some_and(|domains| {
            !self.local_names.contains(&asked)
                && !name_and_parent_domains(&asked).any(|it| domains.contains(it))
        });
        let interface = interface.filter(|it| self.lists_of(*it).next().is_some());
        if !is_public && interface.is_none() {
            return None;
        }
        let Ok(mut message) = Message::from_vec(answer) else {
            // A client may read more of it than this parser does.
            let may_have_address =
                [RecordType::A, RecordType::AAAA, RecordType::ANY].contains(&question.query_type);
            let is_suspect = is_public && may_have_address && !summary.metadata.truncation;
            return summary
                .empty_response(ResponseCode::ServFail)
                .filter(|_| is_suspect)
                .map(|it| (Refusal::PrivateAddress, it));
        };
        let is_blocked = |record: &Record| matches!((&record.data, interface), (RData::CNAME(target), Some(interface)) if self.is_listed(interface, &text_of(target), &asked));
        let refusal = if message.answers.iter().any(is_blocked) {
            message.metadata.response_code = ResponseCode::NXDomain;
            Refusal::Blocked
        } else if is_public
            && message
                .answers
                .iter()
                .chain(&message.additionals)
                .any(has_private_address)
        {
            Refusal::PrivateAddress
        } else {
            return None;
        };
        message
            .answers
            .retain(|it| refusal == Refusal::PrivateAddress && !has_private_address(it));
        (message.authorities, message.additionals) = (Vec::new(), Vec::new());
        message.metadata.authentic_data = false;
        let replacement = message
            .to_vec()
            .ok()
            .or_else(|| summary.empty_response(ResponseCode::ServFail));
        Some((refusal, replacement.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::OpCode;
    use hickory_proto::rr::rdata::CNAME;

    use super::*;
    use crate::dns_message::{build_query, question};
    use crate::zones::tests::plan_with;

    fn interface(plan: &Plan, name: &str) -> Giid {
        *plan
            .interface_names
            .iter()
            .find(|it| it.1.as_str() == name)
            .unwrap()
            .0
    }

    fn answer(name: &str, records: impl IntoIterator<Item = RData>) -> Vec<u8> {
        let (mut message, question) = (
            Message::response(7, OpCode::Query),
            question(name, RecordType::A),
        );
        message.add_answers(
            records
                .into_iter()
                .map(|it| Record::from_rdata(question.name.clone(), 60, it)),
        );
        message.add_query(question);
        message.to_vec().unwrap()
    }

    fn addresses(text: &str) -> impl Iterator<Item = RData> {
        text.split(' ')
            .map(|it| RData::from(it.parse::<IpAddr>().unwrap()))
    }

    #[test]
    fn private_addresses_are_removed_unless_the_name_is_the_sites_own() {
        let plan = plan_with(
            "server 198.51.100.53; domain corp.example local false; record nas.example address 10.0.0.2",
        );
        let screen = Screen::new(&plan, "10.0.0.3 desk.office.example desk\n");
        for private in [
            "10.1.2.3",
            "172.31.0.1",
            "192.168.0.1",
            "127.0.0.1",
            "0.0.0.0",
            "169.254.1.1",
            "fd00::1",
            "::1",
            "::ffff:10.0.0.1",
        ] {
            let (refusal, kept) = screen
                .replace_answer(
                    None,
                    &answer("www.example", addresses(&format!("{private} 203.0.113.9"))),
                )
                .unwrap();
            assert_eq!(
                (refusal, kept),
                (
                    Refusal::PrivateAddress,
                    answer("www.example", addresses("203.0.113.9"))
                ),
                "{private}"
            );
        }
        for name in [
            "dc.CORP.example",
            "nas.example",
            "desk.office.example",
            "desk",
            "modem.lan",
        ] {
            assert_eq!(
                screen.replace_answer(None, &answer(name, addresses("10.0.0.2"))),
                None,
                "{name}"
            );
        }
        assert!(
            screen
                .replace_answer(None, &answer("notcorp.example", addresses("10.0.0.2")))
                .is_some()
        );
        for lines in [
            "server 192.0.2.53",
            "server 198.51.100.53; rebind-protection false",
        ] {
            assert_eq!(
                Screen::new(&plan_with(lines), "")
                    .replace_answer(None, &answer("www.example", addresses("10.0.0.2"))),
                None
            );
        }
    }

    #[test]
    fn list_blocks_its_domains_and_their_aliases_on_its_interfaces() {
        let mut plan = plan_with(
            "block-list ads domain ads.example; block-list ads exception ok.ads.example; block-list ads interface lan",
        );
        let key = domain_key("tracker.example");
        plan.downloaded_domains
            .insert("ads".into(), Arc::new((key, key).into()));
        let (screen, lan) = (Screen::new(&plan, ""), interface(&plan, "lan"));
        let blocks = |interface, name| {
            screen.blocks(
                interface,
                &Summary::of_request(&build_query(question(name, RecordType::A))).unwrap(),
            )
        };
        assert!(
            blocks(lan, "ads.example")
                && blocks(lan, "x.ADS.example")
                && blocks(lan, "a.b.tracker.example")
        );
        assert!(
            !blocks(lan, "x.ok.ads.example")
                && !blocks(lan, "bads.example")
                && !blocks(interface(&plan, "wan"), "ads.example")
        );
        let alias = |name| {
            answer(
                name,
                [RData::CNAME(CNAME(
                    question("tracker.example", RecordType::A).name,
                ))],
            )
        };
        assert_eq!(
            screen
                .replace_answer(Some(lan), &alias("shop.example"))
                .map(|it| it.0),
            Some(Refusal::Blocked)
        );
        assert_eq!(
            screen.replace_answer(Some(lan), &alias("ok.ads.example")),
            None
        );
    }
}
