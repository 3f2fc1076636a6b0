//! Fields of encoded messages.

use prost::encoding::{WireType, decode_key, decode_varint};

/// One field, or one element of a repeated field.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) number: u32,
    /// Value of a number, a boolean or an enum.
    pub(super) varint: Option<u64>,
    /// Content of a string or a message.
    pub(super) content: &'a [u8],
}

/// Returns the fields of a message, up to the first malformed one.
pub(super) fn fields(mut bytes: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        let mut rest = bytes;
        if rest.is_empty() {
            return None;
        }
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let (varint, length) = match wire_type {
            WireType::Varint => (Some(decode_varint(&mut rest).ok()?), 0),
            WireType::LengthDelimited => (None, usize::try_from(decode_varint(&mut rest).ok()?).ok()?),
            WireType::SixtyFourBit => (None, 8),
            WireType::ThirtyTwoBit => (None, 4),
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let (content, rest) = rest.split_at_checked(length)?;
        bytes = rest;
        Some(Field { number, varint, content })
    })
}
