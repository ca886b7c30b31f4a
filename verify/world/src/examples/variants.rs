//! Finds the variants of enums that no example has.
//!
//! serde tells a deserializer all variants of each enum that it decodes. So this file has a second decoder of
//! bincode's standard encoding, which records them.

use chinwag_base::codec;
use serde::Serialize;
use serde::de::value::{Error, U32Deserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor};
use std::collections::{BTreeMap, BTreeSet};

type Names = &'static [&'static str];

/// The enums that occur in some values, by their name and their variants, each with the positions of the
/// variants that occur.
#[derive(Debug, Clone, Default)]
pub struct Variants(BTreeMap<(&'static str, Names), BTreeSet<usize>>);

impl Variants {
    /// Records the variants in `value`, and returns whether one of them is new.
    pub fn add<T: Serialize + DeserializeOwned>(&mut self, value: &T) -> bool {
        let bytes = codec::encode(value);
        let before = self.0.clone();
        let mut decoder = Decoder { bytes: &bytes, variants: self };
        T::deserialize(&mut decoder).expect("a value, because it was just encoded");
        assert!(decoder.bytes.is_empty(), "the two decoders differ");
        self.0 != before
    }

    /// The variants that haven't occurred, of the enums that have.
    pub fn missing(&self) -> Vec<String> {
        let mut missing = Vec::new();
        for ((name, variants), found) in &self.0 {
            let absent = variants.iter().enumerate().filter(|(position, _)| !found.contains(position));
            missing.extend(absent.map(|(_, variant)| format!("{name}::{variant}")));
        }
        missing
    }
}

struct Decoder<'de, 'a> {
    bytes: &'de [u8],
    variants: &'a mut Variants,
}

impl<'de> Decoder<'de, '_> {
    fn take(&mut self, len: usize) -> &'de [u8] {
        self.bytes.split_off(..len).expect("bytes, because the value was just encoded")
    }

    fn byte(&mut self) -> u8 {
        self.take(1)[0]
    }

    /// One byte up to 250, or else a byte that announces 2, 4, 8 or 16 more.
    fn number(&mut self) -> u128 {
        match self.byte() {
            small @ ..=250 => small.into(),
            large => self.take(2 << (large - 251)).iter().rfold(0, |sum, byte| sum << 8 | u128::from(*byte)),
        }
    }

    fn signed(&mut self) -> i128 {
        let zigzag = self.number();
        (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()
    }

    fn counted_bytes(&mut self) -> &'de [u8] {
        let len = self.number() as usize;
        self.take(len)
    }
}

/// Implements the methods that decode one number.
macro_rules! numbers {
    ($($method:ident $visit:ident $read:ident,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(self.$read() as _)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Decoder<'de, '_> {
    type Error = Error;

    serde::forward_to_deserialize_any! { f32 f64 char identifier ignored_any unit unit_struct }

    numbers! {
        deserialize_u8 visit_u8 byte, deserialize_u16 visit_u16 number, deserialize_u32 visit_u32 number,
        deserialize_u64 visit_u64 number, deserialize_u128 visit_u128 number, deserialize_i8 visit_i8 byte,
        deserialize_i16 visit_i16 signed, deserialize_i32 visit_i32 signed, deserialize_i64 visit_i64 signed,
        deserialize_i128 visit_i128 signed,
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    /// Only units get here. A visitor of any other type refuses this call.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(self.byte() == 1)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_borrowed_str(str::from_utf8(self.counted_bytes()).map_err(de::Error::custom)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_borrowed_bytes(self.counted_bytes())
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_byte_buf(self.counted_bytes().to_vec())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.byte() == 0 { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let len = self.number() as usize;
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Items(self, len))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let len = self.number() as usize;
        visitor.visit_map(Items(self, len))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        all: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let position = self.number() as usize;
        self.variants.0.entry((name, all)).or_default().insert(position);
        visitor.visit_enum(Variant(self, position as u32))
    }
}

/// A list or a map, with the number of its remaining items.
struct Items<'b, 'de, 'a>(&'b mut Decoder<'de, 'a>, usize);

impl<'de> de::SeqAccess<'de> for Items<'_, 'de, '_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(remaining) = self.1.checked_sub(1) else { return Ok(None) };
        self.1 = remaining;
        seed.deserialize(&mut *self.0).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.1)
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, 'de, '_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.0)
    }
}

/// An enum, with the position of its variant.
struct Variant<'b, 'de, 'a>(&'b mut Decoder<'de, 'a>, u32);

impl<'de> de::EnumAccess<'de> for Variant<'_, 'de, '_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(U32Deserializer::new(self.1))?, self))
    }
}

impl<'de> de::VariantAccess<'de> for Variant<'_, 'de, '_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.0)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_tuple(fields.len(), visitor)
    }
}
