//! The text form of secret keys, as stored in files and environment variables.

use core::{fmt, str::FromStr};

use super::SecretKey;
use crate::ids::{Hex, trim};

/// The number of hexadecimal digits in a secret key.
const DIGITS: usize = 64;

/// Prints the private key as 64 hexadecimal digits, which [`FromStr`] parses. **Anyone who reads it
/// can impersonate this peer.** Use `Debug`, which prints only the peer id, in logs.
impl fmt::Display for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&Hex(&self.to_bytes()), f)
    }
}

/// The error returned when text is not a valid secret key. It contains none of the text, so it is
/// safe to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ParseSecretKeyError {
    /// The text is empty or only whitespace.
    #[error("invalid secret key: expected 64 hexadecimal digits, found empty text")]
    Empty,
    /// The text has this many digits instead of 64.
    #[error("invalid secret key: expected 64 hexadecimal digits, found {0}")]
    Length(usize),
    /// The character at this position, counted from 1, is not a hexadecimal digit.
    #[error(
        "invalid secret key: expected 64 hexadecimal digits, found another character at position {0}"
    )]
    Digit(usize),
}

/// Parses 64 hexadecimal digits in either case. A `0x` prefix, surrounding whitespace and a
/// byte-order mark are ignored.
impl FromStr for SecretKey {
    type Err = ParseSecretKeyError;

    fn from_str(text: &str) -> Result<Self, ParseSecretKeyError> {
        let text = trim(text);
        let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text);
        if digits.is_empty() {
            return Err(ParseSecretKeyError::Empty);
        }
        let mut seed = [0; DIGITS / 2];
        let mut count = 0;
        for digit in digits.chars() {
            let value = digit.to_digit(16).ok_or(ParseSecretKeyError::Digit(count + 1))?;
            if let Some(byte) = seed.get_mut(count / 2) {
                *byte = *byte << 4 | value as u8;
            }
            count += 1;
        }
        if count == DIGITS {
            Ok(Self::from_bytes(&seed))
        } else {
            Err(ParseSecretKeyError::Length(count))
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::{format, string::ToString};

    use super::*;

    fn key() -> SecretKey {
        SecretKey::from_bytes(&core::array::from_fn(|i| i as u8 * 7 + 3))
    }

    #[test]
    fn a_key_is_read_however_it_was_saved() {
        let text = key().to_string();
        let upper = text.to_uppercase();
        for saved in [
            text.clone(),
            format!("{text}\n"),
            format!("  {text}\t\r\n"),
            format!("0x{text}"),
            format!("\u{a0}{text}\u{a0}\u{200b}"),
            format!("\u{feff}{upper}\r\n"),
        ] {
            assert_eq!(saved.parse::<SecretKey>().map(|key| key.to_bytes()), Ok(key().to_bytes()));
        }
    }

    #[test]
    fn malformed_keys_are_rejected() {
        let text = key().to_string();
        let error = |text: &str| text.parse::<SecretKey>().map(drop).unwrap_err();
        assert_eq!(error(&text[1..]), ParseSecretKeyError::Length(63));
        assert_eq!(error(&format!("{text}0")), ParseSecretKeyError::Length(65));
        assert_eq!(error(&format!("{}g", &text[1..])), ParseSecretKeyError::Digit(64));
        assert_eq!(
            error(&format!("{} {}", &text[..32], &text[32..])),
            ParseSecretKeyError::Digit(33)
        );
        assert_eq!(error(" \n"), ParseSecretKeyError::Empty);
        assert_eq!(error("0x"), ParseSecretKeyError::Empty);
    }

    #[test]
    fn debug_does_not_show_the_key() {
        let shown = format!("{:?} {:#?}", key(), Some(key()));
        assert!(!shown.contains(&key().to_string()[..8]), "{shown}");
        assert!(shown.contains(&format!("{:?}", key().public())), "{shown}");
    }
}
