use super::*;
use crate::{NodeId, hex};
use std::assert_matches;

const OVERLAY: OverlayId = OverlayId::from_bytes([3; 16]);

fn bytes(text: &str) -> Vec<u8> {
    hex::decode(&text.replace(char::is_whitespace, "")).unwrap()
}

fn member(number: u8) -> Keypair {
    Keypair::from_secret([number; 32])
}

fn key(own: u8, from: u8, to: u8) -> MailboxKey {
    MailboxKey::new(&member(own), OVERLAY, Mailbox { from: member(from).id(), to: member(to).id() }).unwrap()
}

fn name(text: &str) -> LetterName {
    text.parse().unwrap()
}

#[test]
fn the_cipher_gives_the_results_of_rfc_5297() {
    // Appendix A.1.
    let key = hex::parse("fffefdfcfbfaf9f8f7f6f5f4f3f2f1f0f0f1f2f3f4f5f6f7f8f9fafbfcfdfeff").unwrap();
    let associated = bytes("10111213 14151617 18191a1b 1c1d1e1f 20212223 24252627");
    let plain = bytes("11223344 55667788 99aabbcc ddee");
    let sealed = bytes("85632d07 c6e8f37f 950acd32 0a2ecc93 40c02b96 90c4dc04 daef7f6a fe5c");
    assert_eq!(encrypt(&key, &[&associated], &plain), sealed);
    assert_eq!(decrypt(&key, &[&associated], &sealed), Ok(plain));

    // Appendix A.2, which has several strings of associated data.
    let key = hex::parse("7f7e7d7c7b7a79787776757473727170404142434445464748494a4b4c4d4e4f").unwrap();
    let first =
        bytes("00112233 44556677 8899aabb ccddeeff deaddada deaddada ffeeddcc bbaa9988 77665544 33221100");
    let second = bytes("10203040 50607080 90a0");
    let nonce = bytes("09f91102 9d74e35b d84156c5 635688c0");
    let sealed = bytes(
        "7bdb6e3b 432667eb 06f4d14b ff2fbd0f cb900f2f ddbe4043 26601965 c889bf17
         dba77ceb 094fa663 b7a3f748 ba8af829 ea64ad54 4a272e9c 485b62a3 fd5c0d",
    );
    assert_eq!(
        encrypt(&key, &[&first, &second, &nonce], b"this is some plaintext to encrypt using SIV-AES"),
        sealed
    );
}

/// libsodium and OpenSSL have computed these bytes, by the description in the module's documentation.
#[test]
fn a_letter_has_the_bytes_that_other_libraries_compute() {
    let letter = key(1, 1, 2).seal_as(19, name("parcel-1a2f-7"), b"the head", b"the body");
    assert_eq!(
        *letter.0,
        bytes(
            "0013 00000018
             fe09eb4833a4a1ab4cb4dfd389d8a504da7401fad754fbdf
             1eb5b725f3610586783151bbb1bb02d9dae5721ecb126b08"
        )
    );
    assert_eq!(
        key(1, 1, 2).name_of(BlobHash::from_bytes([4; 32])),
        name("chunk-215963354691752869f3324896ab9dfb")
    );
}

#[test]
fn both_ends_of_a_mailbox_open_its_letters_also_without_the_body() {
    let letter = key(1, 1, 2).seal(name("note-1-1"), b"head", b"body");
    for own in [1, 2] {
        assert_eq!(key(own, 1, 2).open(name("note-1-1"), &letter), Ok((b"head".to_vec(), b"body".to_vec())));
        assert_eq!(key(own, 1, 2).open_head(name("note-1-1"), &letter.without_body()), Ok(b"head".to_vec()));
    }
    assert_eq!(key(2, 1, 2).open(name("note-1-1"), &letter.without_body()), Err(OpenError::Damaged));
}

#[test]
fn a_letter_opens_under_no_other_name_in_no_other_mailbox_and_in_no_other_overlay() {
    let letter = key(1, 1, 2).seal(name("note-1-1"), b"head", b"body");
    for other in ["note-1-2", "note-2-1", "parcel-1-1"] {
        assert_eq!(key(2, 1, 2).open_head(name(other), &letter), Err(OpenError::Damaged));
    }
    let mailbox = Mailbox { from: member(1).id(), to: member(2).id() };
    let foreign = MailboxKey::new(&member(2), OverlayId::from_bytes([4; 16]), mailbox).unwrap();
    for other in [key(2, 2, 1), key(3, 1, 3), foreign] {
        assert_eq!(other.open_head(name("note-1-1"), &letter), Err(OpenError::Damaged));
    }
    assert_eq!(MailboxKey::new(&member(3), OVERLAY, mailbox), None);
}

#[test]
fn no_changed_shortened_or_spliced_letter_opens() {
    let key = key(1, 1, 2);
    let name = name("parcel-1-1");
    let letter = key.seal(name, b"head", b"body");
    for at in 0..letter.0.len() {
        let mut changed = letter.0.to_vec();
        changed[at] ^= 1;
        assert_matches!(key.open(name, &Sealed(changed.into())), Err(OpenError::Damaged), "{at}");
        let shortened = Sealed(letter.0[..at].into());
        assert_matches!(key.open(name, &shortened), Err(_), "{at}");
        assert!(shortened.without_body().0.len() <= at);
    }

    let head = key.seal(name, b"HEAD", b"body").without_body();
    let spliced = [&head.0[..], &letter.0[head.0.len()..]].concat();
    assert_eq!(key.open(name, &Sealed(spliced.into())), Err(OpenError::Damaged));
    assert_eq!(
        key.open_head(name, &key.seal_as(7, name, b"", b"").without_body()),
        Err(OpenError::Version(7))
    );
}

#[test]
fn there_is_no_key_for_a_point_of_small_order_or_for_no_point() {
    let mut neutral = [0; 32];
    neutral[0] = 1;
    let mut no_point = [0; 32];
    no_point[0] = 2;
    let of_order_two =
        crate::hex::parse("ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f").unwrap();
    let of_order_eight =
        crate::hex::parse("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05").unwrap();
    let neutral_plus_p =
        crate::hex::parse("eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f").unwrap();
    for other in [neutral, of_order_two, [0; 32], of_order_eight, neutral_plus_p, no_point] {
        let mailbox = Mailbox { from: NodeId::from_bytes(other), to: member(1).id() };
        assert_eq!(MailboxKey::new(&member(1), OVERLAY, mailbox), None);
    }
}

#[test]
fn the_negated_point_has_the_same_shared_secret_and_still_another_key() {
    let mut negated = *member(2).id().as_bytes();
    negated[31] ^= 0x80;
    let mailbox = Mailbox { from: member(1).id(), to: NodeId::from_bytes(negated) };
    assert_ne!(MailboxKey::new(&member(1), OVERLAY, mailbox).unwrap(), key(1, 1, 2));
}
