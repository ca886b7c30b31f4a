//! Generates the book's tables of limits, whose values come from the constants in `base::limits`.

use super::generated::check_generated_section;
use chinwag_base::limits;

/// A limit that an operator may reach.
struct Limit {
    name: &'static str,
    value: u64,
    quantity: &'static str,
    /// What happens beyond the limit.
    beyond: &'static str,
}

macro_rules! limits {
    ($($name:ident: $quantity:literal => $beyond:literal,)*) => {
        &[$(Limit { name: stringify!($name), value: limits::$name as u64, quantity: $quantity, beyond: $beyond }),*]
    };
}

const KEYS: &[Limit] = limits! {
    KEY_BYTES_MAX: "a key" => "refused",
    VALUE_BYTES_MAX: "a value, also that of a record in the DHT" => "refused",
    ELEMENT_BYTES_MAX: "an element of a set" => "refused",
    SET_ELEMENTS_MAX: "elements of a set" => "refused; members that add at the same moment can exceed it together",
    MAP_FIELDS_MAX: "fields of a map, nested ones included" => "refused",
    MAP_DEPTH_MAX: "levels of a map" => "refused",
    BATCH_OPS_MAX: "operations in one request" => "refused",
    STATE_BYTES_MAX: "all keys and values" => "writes of this member's clients are refused, except deletes. \
        At twice the limit so are those of other members, and this member stays behind permanently",
    STAGED_ENTRIES_MAX: "writes that wait for the disk" => "`busy`; try again",
    WAITS_MAX: "clients that wait for other members, and as many reads that wait for writes" => "`busy`; try again",
    AWAITED_DOTS_MAX: "operations whose visibility one read waits for" => "refused",
    TRACED_WRITES_MAX: "writes whose path a daemon records" => "`get --all` does not show how older ones arrived",
    WATCH_KEPT_MAX: "changes kept for all watchers together" => "a watcher further behind gets `reset` and the present state",
    WATCH_KEPT_BYTES_MAX: "the size of those changes" => "the same",
    UNTHROTTLED_GENERATIONS_MAX: "runs of one member's daemon in which it has written"
        => "after each start the node accepts writes once it has run for a minute",
    GENERATIONS_MAX: "such runs of all members together"
        => "writes of a further run are accepted only if it is a member's current run",
};

const HISTORY: &[Limit] = limits! {
    PAST_VALUES_MAX: "earlier values of a key, for `chinwag history`" => "the oldest is dropped",
    PAST_TTL_MS: "the age of an earlier value" => "it is dropped",
    PAST_BYTES_MAX: "all earlier values" => "busy keys and bulk writes lose theirs first; above 4 MiB, only 4,096 keys of one second keep theirs",
    REPLACED_KEPT_MS: "the age of an undo file, or of values that a state transfer has replaced" => "the file is removed",
    REPLACED_BYTES_MAX: "values that state transfers have replaced" => "a state transfer that would delete more is refused",
    UNDO_FILES_MAX: "undo files of deletes, of deleted records and of restores, each"
        => "those whose values `history` has are removed first, then the oldest",
    UNDO_BYTES_MAX: "the size of all undo files" => "the same; a delete that alone needs more is refused",
    VIEWS_MAX: "unfinished exports and other reads of several pages"
        => "the least recently continued one is `refused` at its next page",
    VIEWS_BYTES_MAX: "the old values that those reads keep" => "the same",
    VIEW_IDLE_MS_MAX: "the pause between two pages" => "the next page is `refused`",
    IMPORT_BYTES_MAX: "an imported file" => "refused",
    IMPORTS_MAX: "concurrent imports and restores" => "`busy`; try again",
    IMPORT_LINE_BYTES_MAX: "a line of an imported file, or a whole export of Consul, JSON object or `.env` file"
        => "refused [without `--force`](#memory)",
    IMPORT_JSON_VALUES_MAX: "JSON values in such a line" => "the same",
    IMPORT_STRING_BYTES_MAX: "one string in such a line" => "the same",
};

const FILES: &[Limit] = limits! {
    BLOB_BYTES_MAX: "a blob" => "refused; files are split",
    FILE_TRANSFERS_MAX: "files that one daemon transfers at once" => "a further one waits 10 s, and is then `busy`",
    CHUNK_REQUEST_MS_MAX: "the wait for one chunk from one owner, while bytes move" => "the next owner is asked",
    CHUNK_OPERATION_MS_MAX: "that wait for all owners" => "the transfer fails after its `--timeout`",
    BLOB_PINS_MAX: "versions of files that share one chunk" => "refused",
    RECORDS_MAX: "records that one daemon holds. Blobs may take seven eighths, which is about 300 GiB of files that \
        are put once, or 70 GiB with all kept versions" => "refused; the next member stores a blob",
    DISK_RESERVE_BYTES_MAX: "free disk space that blobs leave, or a quarter of a small disk" => "the next member stores them",
    RECORD_MEMORY_BYTES_MAX: "the DHT's keys, their values and its index, in memory" => "refused",
    PUBLISHER_RECORDS_MAX: "keys of the DHT that one member has put" => "refused",
    KAD_LOOKUPS_MAX: "Kademlia lookups at a time" => "they wait",
    KAD_LOOKUP_STEPS_MAX: "members that one lookup asks" => "it gives up",
    GATEWAY_CONNECTIONS_MAX: "connections at the Kademlia gateway" => "closed",
    GATEWAY_RECEIVED_BYTES_MAX: "what one of them receives, which is a few thousand requests"
        => "closed; the client connects again",
};

const MEMBERS: &[Limit] = limits! {
    MEMBERS_MAX: "members ([what has run](#how-many-members))" => "refused",
    INVITES_MAX: "invites open at once" => "refused",
    LEAVES_MAX: "members that have left" => "refused; invites are refused when there is no room left for a full overlay",
    ACCESS_CHANGES_MAX: "evictions, pardons and later grants" => "void ones are dropped, then those of the lowest admins, \
        and `status` [warns](members.md#an-eviction-has-no-effect); invites are refused as above, but only valid ones count",
    CONNECTIONS_MAX: "connections" => "unneeded ones are closed",
    CIRCUITS_MAX: "circuits of one relay" => "another relay is tried",
    RELAYS_MAX: "relays of an overlay that are no members" => "refused; after concurrent additions, the first four are used",
    GUESTS_MAX: "machines that join through one relay at a time" => "one that has had a second is displaced, or the join waits",
    GUEST_MS_MAX: "redeeming an invite through a relay" => "closed",
    DIAL_MS_MAX: "a dial that gets an answer, of which its admission may take 20 s; one without an answer fails after 5 s"
        => "it fails, and is repeated later",
    UNADMITTED_BYTES_MAX: "what a peer sends before its admission" => "closed",
};

const HTTP: &[Limit] = limits! {
    API_BODY_BYTES_MAX: "a request" => "refused with 413",
    API_REQUESTS_BYTES_MAX: "requests in progress, on the socket and as much on `--http`" => "`busy`; try again",
    API_ANSWERS_BYTES_MAX: "answers that clients have not read, on each of the two" => "`busy`; small answers are still sent",
    API_SMALL_ANSWER_BYTES: "such a small answer" => "it counts as unread",
    API_CONNECTIONS_MAX: "connections to each of the two" => "`busy` (503), then closed",
    API_CONNECTIONS_CROWDED: "connections that may stay idle" => "closed after a second without a request",
    API_UNREAD_MS_MAX: "a client that reads nothing of an answer" => "disconnected",
    HTTP_PENDING_BYTES_MAX: "writes and waiting reads of `--http` in progress, including writes that wait for members; \
        also 512 requests or 4,096 operations" => "`busy`; try again",
    HTTP_READS_MAX: "reads under `/v1/keys`, and pages of the current values of watches, that `--http` runs at once"
        => "they wait",
    HTTP_PARAMETERS_MAX: "parameters of one request to Consul's API" => "refused with 414",
    CONSUL_ANSWER_BYTES_MAX: "an answer under `kv/` of Consul's API" => "refused",
};

const SERVICES: &[Limit] = limits! {
    MEMBER_SERVICES_MAX: "services of one member" => "refused",
    CATALOG_INSTANCES_MAX: "instances in the catalog" => "refused",
    SERVICE_BYTES_MAX: "a service's registration" => "refused",
    SERVICE_CHECKS_MAX: "checks of a service" => "refused",
    CHECK_OUTPUT_BYTES_MAX: "a check's output" => "cut",
    DNS_DATAGRAM_BYTES_MAX: "a DNS reply over UDP" => "truncated",
    DNS_CONNECTIONS_MAX: "DNS connections" => "they wait",
};

const TABLES: [(&str, &[Limit]); 6] = [
    ("Keys and values", KEYS),
    ("History, undo and import", HISTORY),
    ("Files and the DHT", FILES),
    ("Members and connections", MEMBERS),
    ("HTTP", HTTP),
    ("Services and DNS", SERVICES),
];

const INTRODUCTION: &str = "\
These tables are generated. They have the bounds that an operator may reach, and `base/src/limits/` has the reason for each.
Two more are [settings](reference/settings.md): `storage_max` for files, and `catch_up_max` for the writes that are kept for
offline members.
";

/// Units with their sizes, the largest first.
const BYTES: &[(&str, u64)] = &[(" GiB", 1 << 30), (" MiB", 1 << 20), (" KiB", 1 << 10), (" bytes", 1)];
const MILLISECONDS: &[(&str, u64)] = &[(" days", 86_400_000), (" min", 60_000), (" s", 1_000), (" ms", 1)];
const COUNT: &[(&str, u64)] = &[("", 1)];

/// The value of a constant, in the largest unit that gives a whole number. Its name says what it measures.
fn with_unit(name: &str, value: u64) -> String {
    let has_word = |word: &str| name.split('_').any(|part| part == word);
    let units = if has_word("BYTES") {
        BYTES
    } else if has_word("MS") {
        MILLISECONDS
    } else {
        COUNT
    };
    let (unit, size) = units.iter().find(|(_, size)| value.is_multiple_of(*size)).unwrap();
    format!("{}{unit}", with_commas(value / size))
}

fn with_commas(number: u64) -> String {
    if number < 1_000 {
        return number.to_string();
    }
    format!("{},{:03}", with_commas(number / 1_000), number % 1_000)
}

#[test]
fn limits_reference_matches_the_constants() {
    let mut section = INTRODUCTION.to_owned();
    for (heading, limits) in TABLES {
        section +=
            &format!("\n### {heading}\n\n| quantity | limit | beyond it | name |\n|---|---|---|---|\n");
        for Limit { name, value, quantity, beyond } in limits {
            section += &format!("| {quantity} | {} | {beyond} | `{name}` |\n", with_unit(name, *value));
        }
    }
    check_generated_section("limits.md", "Sizes and counts", &section);
}

#[test]
fn a_limit_is_printed_exactly() {
    assert_eq!(with_unit("VALUE_BYTES_MAX", 65_536), "64 KiB");
    assert_eq!(with_unit("DNS_DATAGRAM_BYTES_MAX", 1_232), "1,232 bytes");
    assert_eq!(with_unit("DIAL_MS_MAX", 90_000), "90 s");
    assert_eq!(with_unit("ITEMS_MAX", 1_048_576), "1,048,576");
}
