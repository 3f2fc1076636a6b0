//! Values with the tag `!!binary`.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

/// Accepts unused bits in the last digit.
const LENIENT: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::RequireNone)
        .with_decode_allow_trailing_bits(true),
);

/// Returns the bytes; none if the text is not base64. White space is ignored.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    let digits: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    // Up to two `=` are accepted, however many are needed.
    let unpadded = digits.strip_suffix(b"==").or_else(|| digits.strip_suffix(b"=")).unwrap_or(&digits);
    LENIENT.decode(unpadded).ok()
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn padding_and_white_space_are_optional() {
        for (text, expected) in [
            ("", ""),
            ("Zg==", "f"),
            ("Zh", "f"),
            ("Zm8", "fo"),
            ("Zm8==", "fo"),
            ("Zm9v\n  YmFy", "foobar"),
            ("w7w/", "\u{fc}?"),
        ] {
            assert_eq!(decode(text).as_deref(), Some(expected.as_bytes()), "{text}");
        }
        for text in ["Z", "Zg=a", "Z g*", "Zm9vY", "Zg==="] {
            assert_eq!(decode(text), None, "{text}");
        }
    }
}
