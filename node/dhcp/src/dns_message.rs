//! Reads and writes the DNS messages that the forwarder handles itself, with `hickory-proto`.

use hickory_proto::op::{
    Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode,
};
use hickory_proto::rr::{DNSClass, Name, RecordType};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder};

pub(crate) const DNS_PORT: u16 = 53;
/// The UDP payload size that the forwarder advertises.
const EDNS_PAYLOAD_BYTES: u16 = 1_232;

/// The header and the first question of a DNS message.
#[derive(Clone, Debug)]
pub(crate) struct Summary {
    pub(crate) metadata: Metadata,
    pub(crate) question: Option<Query>,
    /// Whether the message has an OPT record. Only [`Summary::of_request`] reads that far.
    has_edns: bool,
}

impl Summary {
    /// Reads a message up to its first question; `None` if that part is malformed or the type is not `expected`.
    pub(crate) fn read(bytes: &[u8], expected: MessageType) -> Option<Self> {
        let mut decoder = BinDecoder::new(bytes);
        let Header { metadata, counts } = Header::read(&mut decoder).ok()?;
        let question = (counts.queries > 0).then(|| Query::read(&mut decoder));
        let question = question.transpose().ok()?;
        (metadata.message_type == expected).then_some(Self {
            metadata,
            question,
            has_edns: false,
        })
    }

    /// Reads a client's message; `None` if it is malformed, a response or without a question. The records of updates
    /// and of other opcodes are left to the server that gets them.
    pub(crate) fn of_request(bytes: &[u8]) -> Option<Self> {
        let Ok(message) = Message::from_vec(bytes) else {
            let summary = Self::read(bytes, MessageType::Query);
            return summary
                .filter(|it| it.metadata.op_code != OpCode::Query && it.question.is_some());
        };
        let is_query = message.metadata.message_type == MessageType::Query;
        (is_query && !message.queries.is_empty()).then(|| Self {
            metadata: message.metadata,
            has_edns: message.edns.is_some(),
            question: message.queries.into_iter().next(),
        })
    }

    /// Whether the response code is an error. NXDOMAIN is an answer.
    pub(crate) const fn has_error_rcode(&self) -> bool {
        !matches!(
            self.metadata.response_code,
            ResponseCode::NoError | ResponseCode::NXDomain
        )
    }

    /// The queried name in lower case, if this is an AAAA or HTTPS query. Hosts send these together with the query for
    /// an A record.
    pub(crate) fn name_if_aaaa_or_https_query(&self) -> Option<String> {
        let question = self.question.as_ref()?;
        let is_companion = self.metadata.op_code == OpCode::Query
            && question.query_class == DNSClass::IN
            && [RecordType::AAAA, RecordType::HTTPS].contains(&question.query_type);
        is_companion.then(|| {
            let name = question.name.to_ascii();
            name.trim_end_matches('.').to_ascii_lowercase()
        })
    }

    pub(crate) fn empty_response(&self, code: ResponseCode) -> Option<Vec<u8>> {
        let mut response = Message::response(self.metadata.id, self.metadata.op_code);
        response.metadata = Metadata::response_from_request(&self.metadata);
        response.metadata.response_code = code;
        response.metadata.recursion_available = true;
        response.metadata.authoritative = code == ResponseCode::NoError;
        response.queries.extend(self.question.clone());
        response.edns = self.has_edns.then(|| {
            let mut edns = Edns::new();
            edns.set_max_payload(EDNS_PAYLOAD_BYTES);
            edns
        });
        response.to_vec().ok()
    }
}

/// The question for the root's NS records, which every resolver has in its cache.
pub(crate) fn root_ns_question() -> Query {
    Query::query(Name::root(), RecordType::NS)
}

/// The question for the records of `name`. The root stands in for an invalid name.
pub(crate) fn question(name: &str, record_type: RecordType) -> Query {
    let name = Name::from_labels(name.split('.').map(str::as_bytes));
    Query::query(name.unwrap_or_else(|_| Name::root()), record_type)
}

/// The question `version.bind CH TXT`, which dnsmasq answers without an upstream resolver.
pub(crate) fn health_check_question() -> Query {
    let mut version = question("version.bind", RecordType::TXT);
    version.query_class = DNSClass::CH;
    version
}

/// Encodes a recursive query for `question`, with a random ID.
pub(crate) fn build_query(question: Query) -> Vec<u8> {
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    message.queries.push(question);
    // Encoding fails only for a name that is too long, which `Name` cannot hold.
    message.to_vec().unwrap_or_default()
}
