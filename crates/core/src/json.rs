//! Stores JSON values in messages that are not JSON.
//!
//! Use `#[serde(with = "crate::json")]` for fields that contain a [`Value`](serde_json::Value). In
//! JSON the value stays as it is. In binary encodings it is written as JSON text. A plain `Value`
//! is not safe there: if any crate of the build enables `serde_json`'s feature
//! `arbitrary_precision`, numbers are written as maps.
//!
//! For the same reason, do not use an internally tagged enum in a binary message.

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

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
