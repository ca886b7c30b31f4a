//! Rendezvous items: one member's addresses, encrypted for one other member, as a mutable item of the
//! BitTorrent DHT (BEP 44).
//!
//! The item's key and its encryption are derived from the secret that the two node keys share, the direction
//! and the day. No third party, member or not, can find, read or forge an item,
//! or link the items of two days by their keys.

use chacha20poly1305::aead::Aead;
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use chinwag_base::limits::ADDRESSES_MAX;
use chinwag_base::{Address, Keypair, NodeId, WallTime, codec};
use mainline::{MutableItem, SigningKey};

pub const DAY_MS: u64 = 86_400_000;
/// The maximum size of a DHT item's value in BEP 44.
const ITEM_BYTES_MAX: usize = 1_000;
const NONCE_BYTES: usize = 24;
/// An item is padded to a random length, so that its size reveals neither that chinwag wrote it nor the
/// number of addresses.
const PADDED_BYTES: std::ops::Range<usize> = 460..900;

/// The signing and encryption keys of the rendezvous items from one member to another on one day.
pub struct ItemKeys {
    item: SigningKey,
    cipher: XChaCha20Poly1305,
}

impl ItemKeys {
    /// Derives the keys for the items that `author`, this node or `peer`, writes on `day`.
    /// `None` if `peer` is not a valid public key.
    pub fn new(me: &Keypair, peer: &NodeId, author: &NodeId, day: u64) -> Option<Self> {
        let material = [&me.shared_secret(peer)?[..], author.as_bytes(), &day.to_be_bytes()].concat();
        Some(ItemKeys {
            item: SigningKey::from_bytes(&blake3::derive_key("chinwag 2026 meeting place item", &material)),
            cipher: XChaCha20Poly1305::new(
                &blake3::derive_key("chinwag 2026 meeting place cipher", &material).into(),
            ),
        })
    }

    /// The public key under which the DHT stores the item.
    pub fn public(&self) -> [u8; 32] {
        self.item.verifying_key().to_bytes()
    }

    pub fn seal(&self, addresses: &[Address], now: WallTime) -> MutableItem {
        let addresses = &addresses[..addresses.len().min(ADDRESSES_MAX)];
        let padding = vec![0u8; rand::random_range(PADDED_BYTES) - codec::encode(&addresses).len()];
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let sealed = self.cipher.encrypt(&nonce.into(), &codec::encode(&(addresses, padding))[..]);
        let sealed = sealed.expect("a ciphertext, because only a text of gigabytes is refused");
        MutableItem::new(
            self.item.clone(),
            &[&nonce[..], &sealed].concat(),
            (now.unix_ms() / 1_000) as i64,
            None,
        )
    }

    /// The addresses in an item's value; `None` if it wasn't sealed with these keys.
    pub fn open(&self, value: &[u8]) -> Option<Vec<Address>> {
        let (nonce, sealed) = value.split_first_chunk::<NONCE_BYTES>()?;
        let plain = self.cipher.decrypt(nonce.into(), sealed).ok()?;
        // The limit is doubled, because the codec counts even a one-byte integer as eight bytes towards it.
        let (addresses, _padding) =
            codec::decode::<{ 2 * ITEM_BYTES_MAX }, (Vec<Address>, Vec<u8>)>(&plain).ok()?;
        Some(addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recipient_finds_and_decrypts_a_rendezvous_item() {
        let [bob, cyn, eve] = [1, 2, 3].map(|n| Keypair::from_secret([n; 32]));
        let keys = |me, peer: &Keypair, author: &Keypair, day| {
            ItemKeys::new(me, &peer.id(), &author.id(), day).unwrap()
        };
        for count in 0..=ADDRESSES_MAX {
            let addresses = vec!["/ip6/2001:db8::1/udp/7171/quic-v1".parse().unwrap(); count];
            let item = keys(&bob, &cyn, &bob, 7).seal(&addresses, WallTime::from_unix_ms(7 * DAY_MS));
            assert!((500..950).contains(&item.value().len()));
            let reader = keys(&cyn, &bob, &bob, 7);
            assert_eq!((&reader.public(), reader.open(item.value())), (item.key(), Some(addresses)));
            assert_eq!(reader.open(&item.value()[..count * 20]), None);
            for other in [keys(&eve, &bob, &bob, 7), keys(&cyn, &bob, &cyn, 7), keys(&cyn, &bob, &bob, 8)] {
                assert!(other.public() != *item.key() && other.open(item.value()).is_none());
            }
        }
        assert!(
            ItemKeys::new(&bob, &NodeId::from_bytes([0; 32]), &bob.id(), 7).is_none(),
            "a key of small order"
        );
    }

    #[test]
    fn an_item_of_the_first_release_is_found_and_decrypted() {
        let [bob, cyn] = [1, 2].map(|n| Keypair::from_secret([n; 32]));
        let keys = ItemKeys::new(&cyn, &bob.id(), &bob.id(), 7).unwrap();
        let addresses: Vec<Address> = vec!["/ip4/192.0.2.1/tcp/7171".parse().unwrap()];
        let plain = codec::encode(&(&addresses, [0u8; 3].as_slice()));
        let value =
            [vec![0; NONCE_BYTES], keys.cipher.encrypt(&[0; NONCE_BYTES].into(), &plain[..]).unwrap()]
                .concat();
        assert_eq!(
            chinwag_base::hex::encode(&[&keys.public(), &value[NONCE_BYTES..]].concat()),
            "c757e54c3e1770c8192a73b97d9d3f4f30b8bb2ccf75dae06da3651a6e764817\
             f64d6440c17d79154dcbe14cfda98abd75a8bf2b4ee32063f256c44ea356"
        );
        assert_eq!(keys.open(&value), Some(addresses));
    }
}
