//! Decodes a query, and encodes its reply within the size that the client accepts (RFC 1035, section 4;
//! RFC 6891).
//!
//! simple-dns only encodes here. Its decoder refuses a question of a type that it doesn't know, which must
//! get an empty answer, and would decode records of any type in a query.

use chinwag_base::limits::DNS_DATAGRAM_BYTES_MAX;
use simple_dns::rdata::OPT;
use simple_dns::{CLASS, Label, Name, Packet, PacketFlag, Question, RCODE, ResourceRecord, TYPE};

const HEADER_BYTES: usize = 12;
/// The size of a datagram that every client accepts.
const PLAIN_DATAGRAM_BYTES: u16 = 512;
/// The size of the shortest record: A, with a compressed name.
const RECORD_BYTES_MIN: usize = 16;
/// The longest name, as encoded.
const NAME_BYTES_MAX: usize = 255;
/// Bits in the third byte of the header.
const RESPONSE: u8 = 0x80;
const OPCODE: u8 = 0x78;
const RECURSION_DESIRED: u8 = 0x01;

/// How a query has arrived, which bounds the size of its reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

/// A standard query with one question.
pub(super) struct Query {
    id: u16,
    wants_recursion: bool,
    name: Name<'static>,
    type_and_class: [u8; 4],
    /// The position of `type_and_class`, in the query and in its reply.
    name_end: usize,
    /// The size of a datagram that the client accepts, if it uses EDNS.
    edns_bytes: Option<u16>,
    edns_version: u8,
}

/// The code and the sections of a reply.
pub(super) struct Answer {
    pub(super) code: RCODE,
    pub(super) records: Vec<ResourceRecord<'static>>,
    pub(super) authority: Vec<ResourceRecord<'static>>,
    pub(super) additional: Vec<ResourceRecord<'static>>,
}

impl From<RCODE> for Answer {
    fn from(code: RCODE) -> Self {
        Answer { code, records: Vec::new(), authority: Vec::new(), additional: Vec::new() }
    }
}

impl Query {
    /// Decodes a query. The error is the code for [`encode_error`].
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RCODE> {
        if bytes.get(2).is_some_and(|flags| flags & OPCODE != 0) {
            return Err(RCODE::NotImplemented);
        }
        Self::decode_standard(bytes).ok_or(RCODE::FormatError)
    }

    fn decode_standard(bytes: &[u8]) -> Option<Self> {
        // One question; no answers or authority; at most an OPT record and a signature, which is ignored.
        let &[id_high, id_low, flags, _, 0, 1, 0, 0, 0, 0, 0, additional @ 0..=2, ..] = bytes else {
            return None;
        };
        let (name, name_end) = decode_name(bytes).filter(|_| flags & RESPONSE == 0)?;
        let (type_and_class, rest) = bytes[name_end..].split_first_chunk::<4>()?;
        let (edns_bytes, edns_version) = match *rest {
            [0, 0, 41, high, low, _, version, _, _, _, _, ..] if additional > 0 => {
                (Some(u16::from_be_bytes([high, low])), version)
            }
            _ => (None, 0),
        };
        Some(Query {
            id: u16::from_be_bytes([id_high, id_low]),
            wants_recursion: flags & RECURSION_DESIRED != 0,
            name,
            type_and_class: *type_and_class,
            name_end,
            edns_bytes,
            edns_version,
        })
    }

    /// The name, in the client's spelling.
    pub(super) fn name(&self) -> &Name<'static> {
        &self.name
    }

    /// Whether the question asks for this type, or for all types.
    pub(super) fn wants(&self, record_type: TYPE) -> bool {
        let [high, low, ..] = self.type_and_class;
        [u16::from(record_type), 255].contains(&u16::from_be_bytes([high, low]))
    }

    /// Whether the class is IN or ANY.
    pub(super) fn is_internet(&self) -> bool {
        matches!(self.type_and_class, [_, _, 0, 1 | 255])
    }

    /// Encodes the reply. One that is too long loses its additional records first, which a client can ask
    /// for; then its last records, and gets the flag TC (RFC 2181, section 9).
    pub(super) fn encode_reply(&self, answer: Answer, transport: Transport) -> Vec<u8> {
        let bytes_max = usize::from(match transport {
            Transport::Udp => {
                self.edns_bytes.unwrap_or(0).clamp(PLAIN_DATAGRAM_BYTES, DNS_DATAGRAM_BYTES_MAX)
            }
            Transport::Tcp => u16::MAX,
        });
        let mut packet =
            self.reply_packet(if self.edns_version > 0 { RCODE::BADVERS.into() } else { answer });

        // Records that can't fit aren't encoded, so that a large catalog doesn't make a datagram expensive.
        let mut count_max = bytes_max / RECORD_BYTES_MIN;
        loop {
            if packet.answers.len() > count_max {
                packet.answers.truncate(count_max);
                packet.additional_records.clear();
                packet.set_flags(PacketFlag::TRUNCATION);
            }

            let mut bytes = packet.build_bytes_vec_compressed().expect("bytes, because a vector takes all");
            // A reply without records fits, because a name has at most 255 bytes.
            if bytes.len() <= bytes_max || packet.answers.is_empty() {
                bytes[self.name_end..self.name_end + 4].copy_from_slice(&self.type_and_class);
                return bytes;
            }

            if packet.additional_records.is_empty() {
                count_max = packet.answers.len() * bytes_max / bytes.len();
            }
            packet.additional_records.clear();
        }
    }

    fn reply_packet(&self, answer: Answer) -> Packet<'static> {
        let mut packet = Packet::new_reply(self.id);
        *packet.rcode_mut() = answer.code;
        if matches!(answer.code, RCODE::NoError | RCODE::NameError) {
            packet.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        }
        if self.wants_recursion {
            packet.set_flags(PacketFlag::RECURSION_DESIRED);
        }
        if self.edns_bytes.is_some() {
            let opt =
                OPT { opt_codes: Vec::new(), udp_packet_size: DNS_DATAGRAM_BYTES_MAX, version: 0, flags: 0 };
            *packet.opt_mut() = Some(opt);
        }
        // `encode_reply` overwrites the type and the class.
        packet.questions.push(Question::new(self.name.clone(), TYPE::A.into(), CLASS::IN.into(), false));
        packet.answers = answer.records;
        packet.name_servers = answer.authority;
        packet.additional_records = answer.additional;
        packet
    }
}

/// The question's name, and the position after it. `None` if it is cut off, too long, or compressed: no
/// earlier name exists to point to.
fn decode_name(bytes: &[u8]) -> Option<(Name<'static>, usize)> {
    let mut labels = Vec::new();
    let mut at = HEADER_BYTES;
    while at < HEADER_BYTES + NAME_BYTES_MAX {
        let length = usize::from(*bytes.get(at).filter(|length| **length <= 63)?);
        if length == 0 {
            return Some((Name::new_with_labels(&labels), at + 1));
        }
        labels.push(Label::new_unchecked(bytes.get(at + 1..=at + length)?.to_vec()));
        at += 1 + length;
    }
    None
}

/// A header with this error, for `bytes` that can't be decoded. `None` if they have no header, or are a
/// reply: two servers could answer each other for ever.
pub(super) fn encode_error(bytes: &[u8], code: RCODE) -> Option<Vec<u8>> {
    let header = bytes.get(..HEADER_BYTES).filter(|header| header[2] & RESPONSE == 0)?;
    let mut reply = vec![
        header[0],
        header[1],
        RESPONSE | (header[2] & (OPCODE | RECURSION_DESIRED)),
        u16::from(code) as u8,
    ];
    reply.resize(HEADER_BYTES, 0);
    Some(reply)
}
