//! The answers that dnsmasq has given from its cache during the current second.
//!
//! dnsmasq counts TTLs in whole seconds of the system clock. Within a second it therefore answers equal queries with equal
//! bytes, unless its cache changes or it rotates a set of records. The forwarder repeats such an answer without asking.

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher as _;

use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::{DNSClass, RData, RecordType};
use hickory_proto::serialize::binary::BinEncodable as _;
use types::Giid;

const ID_LEN: usize = 2;
const HEADER_LEN: usize = 12;
/// Further answers of a second are not stored.
pub(super) const MAX_ANSWERS: usize = 4_096;
/// The length of the longest query or answer that is stored.
const MAX_MESSAGE_LEN: usize = 512;
/// With more changed names in a second, every query of that second goes to dnsmasq.
pub(super) const MAX_CHANGED_NAMES: usize = 16_384;
/// How late a second may begin for dnsmasq, which reads the time of the kernel's last tick.
const DNSMASQ_CLOCK_LAG_MS: u64 = 20;

/// Numbers the states of dnsmasq. It rises with each second, change of settings and forwarded answer.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct CacheVersion(u64);

struct StoredAnswer {
    after_id: Box<[u8]>,
    name_hashes: Vec<u64>,
    asked_in: CacheVersion,
}

#[derive(Default)]
pub(super) struct RecentAnswers {
    unix_ms: u64,
    version: CacheVersion,
    /// The answers to queries from before this version are outdated, whatever their names.
    oldest_valid: CacheVersion,
    is_suspended: bool,
    /// By the client's interface, and the bytes of its query after the ID.
    answers: BTreeMap<Giid, HashMap<Box<[u8]>, StoredAnswer>>,
    answer_count: usize,
    /// When dnsmasq may last have replaced the records of a name, by the hash of that name.
    changed_names: HashMap<u64, CacheVersion>,
}

impl RecentAnswers {
    pub(super) fn set_system_time(&mut self, unix_ms: u64) {
        if unix_ms / 1_000 != self.unix_ms / 1_000 {
            self.forget_all(false);
        }
        self.unix_ms = unix_ms;
    }

    /// Forgets all answers, and stores none for the rest of the second.
    pub(super) fn suspend(&mut self) {
        self.forget_all(true);
    }

    fn forget_all(&mut self, is_suspended: bool) {
        let version = CacheVersion(self.version.0 + 1);
        *self = Self {
            unix_ms: self.unix_ms,
            version,
            oldest_valid: version,
            is_suspended,
            ..Self::default()
        };
    }

    /// The version to note for a query that dnsmasq gets now; `None` if its answer must not be stored.
    pub(super) fn version(&self) -> Option<CacheVersion> {
        (!self.is_suspended && self.unix_ms % 1_000 >= DNSMASQ_CLOCK_LAG_MS).then_some(self.version)
    }

    /// The answer that dnsmasq would give to `query`, if it is known.
    pub(super) fn answer_to(&self, interface: Giid, query: &[u8]) -> Option<Vec<u8>> {
        let (id, after_id) = query.split_at_checked(ID_LEN)?;
        let stored = self.answers.get(&interface)?.get(after_id)?;
        let has_changed = |name| {
            self.changed_names
                .get(name)
                .is_some_and(|it| *it > stored.asked_in)
        };
        (!stored.name_hashes.iter().any(has_changed)).then(|| [id, &stored.after_id].concat())
    }

    /// Stores the `answer` that dnsmasq has given to `query` without another server, if it would give it again.
    pub(super) fn store(
        &mut self,
        (asked_in, interface): (CacheVersion, Giid),
        query: &[u8],
        answer: &[u8],
    ) {
        if asked_in >= self.oldest_valid
            && self.answer_count < MAX_ANSWERS
            && let Some(message) = parse_repeatable_answer(query, answer)
            && let (Some(key), Some(after_id)) = (query.get(ID_LEN..), answer.get(ID_LEN..))
        {
            let stored = StoredAnswer {
                after_id: after_id.into(),
                name_hashes: self.name_hashes(&message),
                asked_in,
            };
            let answers = self.answers.entry(interface).or_default();
            self.answer_count += usize::from(answers.insert(key.into(), stored).is_none());
        }
    }

    /// Takes note of an `answer` from another server. Its records have replaced those in dnsmasq's cache, also for the
    /// aliases that lead to them.
    pub(super) fn record_forwarded_answer(&mut self, answer: &[u8]) {
        if self.is_suspended {
            return;
        }
        match Message::from_vec(answer) {
            Ok(message) if !message.truncation && self.changed_names.len() < MAX_CHANGED_NAMES => {
                self.version.0 += 1;
                let names = self.name_hashes(&message).into_iter();
                self.changed_names
                    .extend(names.map(|it| (it, self.version)));
            }
            Ok(_) | Err(_) => self.suspend(),
        }
    }

    fn name_hashes(&self, message: &Message) -> Vec<u64> {
        let mut names: Vec<_> = message.queries.iter().map(|it| &it.name).collect();
        for record in message.all_sections() {
            names.push(&record.name);
            if let RData::CNAME(target) = &record.data {
                names.push(target);
            }
        }
        names.dedup();
        let hasher = self.changed_names.hasher();
        names.into_iter().map(|it| hasher.hash_one(it)).collect()
    }
}

/// Parses `answer` if it depends on nothing but `query` and the cached records of its names.
fn parse_repeatable_answer(query: &[u8], answer: &[u8]) -> Option<Message> {
    if query.len().max(answer.len()) > MAX_MESSAGE_LEN {
        return None;
    }
    let (asked, answered) = (
        Message::from_vec(query).ok()?,
        Message::from_vec(answer).ok()?,
    );
    let [question] = asked.queries.as_slice() else {
        return None;
    };
    // A compressed name could point to the ID.
    let uncompressed = question.to_bytes().ok()?;
    let has_question = |bytes: &[u8]| {
        bytes
            .get(HEADER_LEN..)
            .is_some_and(|it| it.starts_with(&uncompressed))
    };
    let is_plain_query = asked.op_code == OpCode::Query
        && question.query_class == DNSClass::IN
        && asked.all_sections().next().is_none()
        && asked.signature.is_none();
    // The client may have used the ID for a query with other flags, whose answer is late.
    let flags = |it: &Message| {
        let dnssec_ok = it.edns.as_ref().map(|edns| edns.flags().dnssec_ok);
        (it.recursion_desired, it.checking_disabled, dnssec_ok)
    };
    let is_answer_to_query =
        has_question(query) && has_question(answer) && flags(&asked) == flags(&answered);
    let is_plain_answer = matches!(
        answered.response_code,
        ResponseCode::NoError | ResponseCode::NXDomain
    ) && !answered.truncation
        && answered
            .edns
            .iter()
            .all(|it| it.options().as_ref().is_empty())
        && answered.all_sections().all(|it| it.ttl > 0);
    let may_rotate = answered
        .all_sections()
        .filter(|it| it.record_type() != RecordType::CNAME)
        .count()
        > 1;
    (is_plain_query && is_answer_to_query && is_plain_answer && !may_rotate).then_some(answered)
}
