//! Letters: the name of a file in a mailbox, the bytes that a carrier returns, and the content that any node can seal.
#![no_main]

use chinwag_base::Generation;
use chinwag_base::mail::seal::MailboxKey;
use chinwag_base::mail::{LetterName, Mailbox, Part, Sealed, Serial};
use chinwag_fuzz::samples::{ME, PEERS, id, keypair, overlay};
use chinwag_fuzz::{alloc, assert_frame_allocation, text};
use chinwag_node::mail::{Job, Outcome, Work};
use libfuzzer_sys::fuzz_target;
use std::sync::{Arc, LazyLock};

static KEY: LazyLock<Arc<MailboxKey>> = LazyLock::new(|| {
    let mailbox = Mailbox { from: id(PEERS[0]), to: id(ME) };
    Arc::new(MailboxKey::new(keypair(ME), overlay(), mailbox).expect("a key, because both ends are valid"))
});

fn opens(name: LetterName, letter: Sealed) -> bool {
    let work = Work::Open {
        letter,
        part: Part::Whole,
        sender: id(PEERS[0]),
        overlay: overlay(),
        verifier: Default::default(),
    };
    matches!(Job { key: KEY.clone(), name, work }.run(), Outcome::Opened(Ok(_)))
}

fuzz_target!(|bytes: &[u8]| {
    if let Some(text) = text(bytes)
        && let Ok(name) = text.parse::<LetterName>()
    {
        assert_eq!(name.to_string(), text);
    }

    // The first byte is the length of the head.
    let Some((head_len, content)) = bytes.split_first() else { return };
    let (head, body) = content.split_at(content.len().min(usize::from(*head_len)));
    let serial = Serial { generation: Generation::new(1), number: 1 };
    for name in [LetterName::Note(serial), LetterName::Parcel(serial)] {
        let raw = Sealed(bytes.into());
        assert!(!opens(name, raw.without_body()) && !opens(name, raw), "a letter has opened without the key");
        for (head, body) in [(head, body), (content, &[][..])] {
            let sealed = KEY.seal(name, head, body);
            let (_, peak) = alloc::peak(|| opens(name, sealed));
            assert_frame_allocation(bytes.len(), peak);
        }
    }
});
