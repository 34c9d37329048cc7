//! Encodes stored values: a version byte, then MessagePack with field names.
//!
//! Unknown fields and enum variants are errors. A release that ignored an unknown field would lose
//! it when it writes the value again, and its replica would differ from the others.

use serde::{Deserialize, Serialize};

/// Version of the encoding.
pub const FORMAT: u8 = 1;

/// A stored value that cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    #[error("cannot read {what}: it has format {found}, but this release supports {FORMAT}")]
    Format { what: &'static str, found: u8 },
    /// The bytes are damaged, or a later release wrote them.
    #[error("cannot read {what}: {error}")]
    Decode {
        what: &'static str,
        error: rmp_serde::decode::Error,
    },
    /// A later release wrote the value.
    #[error("cannot read {what}: this release does not know the field {field}")]
    Field {
        what: &'static str,
        /// The path of the unknown field.
        field: String,
    },
    #[error("cannot read {what}: it is empty")]
    Empty { what: &'static str },
    #[error("cannot write {what}: {error}")]
    Encode {
        what: &'static str,
        error: rmp_serde::encode::Error,
    },
}

/// Encodes a value. Equal values give equal bytes. `what` names the kind of value for errors.
pub fn encode<T: Serialize + ?Sized>(what: &'static str, value: &T) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::with_capacity(128);
    bytes.push(FORMAT);
    rmp_serde::encode::write_named(&mut bytes, value)
        .map_err(|error| CodecError::Encode { what, error })?;
    Ok(bytes)
}

/// Decodes a value from the output of [`encode`].
pub fn decode<T: for<'de> Deserialize<'de>>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, CodecError> {
    let body = match bytes.split_first() {
        None => return Err(CodecError::Empty { what }),
        Some((&FORMAT, body)) => body,
        Some((&found, _)) => return Err(CodecError::Format { what, found }),
    };
    let mut unknown = None;
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(body);
    // The type of a closure depends on `T`. With it, types within `T` would be compiled again for each `T`.
    let note: &mut dyn FnMut(serde_ignored::Path<'_>) = &mut |path| {
        unknown.get_or_insert_with(|| path.to_string());
    };
    let value = serde_ignored::deserialize(&mut deserializer, note)
        .map_err(|error| CodecError::Decode { what, error })?;
    match unknown {
        None => Ok(value),
        Some(field) => Err(CodecError::Field { what, field }),
    }
}

/// `#[serde(with = "…")]` for an array with one counter per enum variant. Zeros at the end are not
/// stored. So a later release can add variants, and this one can read its arrays as long as the new
/// counters are zero.
pub(crate) mod counters {
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

    pub(crate) fn serialize<T, S, const N: usize>(
        counts: &[T; N],
        serializer: S,
    ) -> Result<S::Ok, S::Error>
    where
        T: Serialize + Default + PartialEq,
        S: Serializer,
    {
        let zero = T::default();
        let end = counts.iter().rposition(|count| *count != zero);
        counts[..end.map_or(0, |last| last + 1)].serialize(serializer)
    }

    pub(crate) fn deserialize<'de, T, D, const N: usize>(
        deserializer: D,
    ) -> Result<[T; N], D::Error>
    where
        T: Deserialize<'de> + Default + Copy,
        D: Deserializer<'de>,
    {
        let stored = Vec::<T>::deserialize(deserializer)?;
        let mut counts = [T::default(); N];
        match counts.get_mut(..stored.len()) {
            Some(known) => known.copy_from_slice(&stored),
            None => {
                return Err(D::Error::custom(format!(
                    "{} counters, but this release supports {N}",
                    stored.len()
                )));
            }
        }
        Ok(counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Old {
        name: String,
        #[serde(with = "counters")]
        counts: [u32; 3],
    }

    #[derive(Serialize)]
    struct New {
        name: &'static str,
        counts: &'static [u32],
        #[serde(skip_serializing_if = "Option::is_none")]
        color: Option<u8>,
    }

    #[test]
    fn unknown_field_is_an_error() {
        let new = |color| New {
            name: "a",
            counts: &[1],
            color,
        };
        let old: Old = decode("it", &encode("it", &new(None)).unwrap()).unwrap();
        assert_eq!((old.name.as_str(), old.counts), ("a", [1, 0, 0]));
        let error = decode::<Old>("it", &encode("it", &new(Some(1))).unwrap()).unwrap_err();
        assert!(matches!(&error, CodecError::Field { field, .. } if field == "color"));
    }

    #[test]
    fn trailing_zero_counters_are_not_stored() {
        let bytes = |counts| {
            let name = String::new();
            encode("it", &Old { name, counts }).unwrap()
        };
        assert_eq!(bytes([1, 2, 0]).len() + 1, bytes([1, 2, 3]).len());
        assert_eq!(
            decode::<Old>("it", &bytes([0, 2, 0])).unwrap().counts,
            [0, 2, 0]
        );
        let longer = New {
            name: "",
            counts: &[1, 2, 3, 4],
            color: None,
        };
        assert!(decode::<Old>("it", &encode("it", &longer).unwrap()).is_err());
    }
}
