//! Stores JSON values in messages that are not JSON.
//!
//! Use `#[serde(with = "crate::json")]` for fields that contain a [`Value`]. In
//! JSON the value stays as it is. In binary encodings it is written as JSON text. A plain `Value`
//! is not safe there: if any crate of the build enables `serde_json`'s feature
//! `arbitrary_precision`, numbers are written as maps.
//!
//! For the same reason, do not use an internally tagged enum in a binary message.

use std::io;

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

pub fn serialize<T: Serialize, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        return value.serialize(serializer);
    }
    serializer.serialize_str(&serde_json::to_string(value).map_err(S::Error::custom)?)
}

pub fn deserialize<'de, T: DeserializeOwned, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    if deserializer.is_human_readable() {
        return T::deserialize(deserializer);
    }
    serde_json::from_str(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// Estimates the bytes that a value needs in memory. A number needs 72.
pub fn memory(value: &Value) -> usize {
    let field = |(key, it): (&String, &Value)| size_of::<String>() + key.len() + memory(it);
    size_of::<Value>()
        + match value {
            Value::String(text) => text.len(),
            Value::Array(items) => items.iter().map(memory).sum(),
            Value::Object(fields) => fields.iter().map(field).sum(),
            Value::Null | Value::Bool(_) | Value::Number(_) => 0,
        }
}

/// Returns the text that `json.dumps` of Python writes for a value without floats: with spaces, and in ASCII.
pub(crate) fn spaced(value: &Value) -> String {
    let mut text = Vec::new();
    // Neither a `Value` nor a `Vec` can fail.
    let _ = value.serialize(&mut serde_json::Serializer::with_formatter(
        &mut text, Spaced,
    ));
    String::from_utf8_lossy(&text).into_owned()
}

struct Spaced;

impl serde_json::ser::Formatter for Spaced {
    fn begin_array_value<W: ?Sized + io::Write>(
        &mut self,
        to: &mut W,
        is_first: bool,
    ) -> io::Result<()> {
        to.write_all(if is_first { b"" } else { b", " })
    }

    fn begin_object_key<W: ?Sized + io::Write>(
        &mut self,
        to: &mut W,
        is_first: bool,
    ) -> io::Result<()> {
        self.begin_array_value(to, is_first)
    }

    fn begin_object_value<W: ?Sized + io::Write>(&mut self, to: &mut W) -> io::Result<()> {
        to.write_all(b": ")
    }

    fn write_string_fragment<W: ?Sized + io::Write>(
        &mut self,
        to: &mut W,
        text: &str,
    ) -> io::Result<()> {
        text.encode_utf16()
            .try_for_each(|unit| match u8::try_from(unit) {
                Ok(byte @ ..=b'~') => to.write_all(&[byte]),
                _ => write!(to, "\\u{unit:04x}"),
            })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Message {
        #[serde(with = "crate::json")]
        value: Value,
    }

    #[test]
    fn numbers_survive_binary_encoding_and_json_is_unchanged() {
        let message = Message {
            value: json!({ "a": [1, -2, 0.5, 1e300, null], "b": u64::MAX }),
        };
        let bytes = rmp_serde::to_vec_named(&message).unwrap();
        assert_eq!(rmp_serde::from_slice::<Message>(&bytes).unwrap(), message);
        assert_eq!(
            serde_json::to_value(&message).unwrap(),
            json!({ "value": message.value })
        );
    }
}
