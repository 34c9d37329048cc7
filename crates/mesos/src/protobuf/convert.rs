//! Converts fields between the public types and the values that `prost` reads and writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::Value as Json;

use super::Error;
use crate::types::{
    CapabilityType, Data, ExecutorType, ReservationType, StatusReason, StatusSource, TaskState,
    ValueType,
};

/// Why a field cannot be converted.
pub(super) enum Problem {
    Value(String),
    /// The field is a message, and the problem is in one of its fields.
    Nested(Error),
}

impl Problem {
    pub(super) fn at(self, message: &'static str, field: &'static str) -> Error {
        match self {
            Self::Nested(error) => error,
            Self::Value(problem) => Error::Field {
                message,
                field,
                problem,
            },
        }
    }
}

impl<E: std::error::Error> From<E> for Problem {
    fn from(error: E) -> Self {
        Self::Value(error.to_string())
    }
}

/// Converts a value of the public type `T` to the value `P` of `prost`, and back.
pub(super) trait Convert<T, P> {
    /// Returns `None` if protobuf cannot express the value.
    fn write(&self, value: T) -> Result<Option<P>, Problem>;

    fn read(&self, value: P) -> Result<T, Problem>;
}

/// Converts all values that are not enumerations.
pub(super) struct Plain;

macro_rules! plain {
    ($($T:ty, $P:ty: |$value:ident| $write:expr, $read:expr;)*) => {$(
        impl Convert<$T, $P> for Plain {
            fn write(&self, $value: $T) -> Result<Option<$P>, Problem> {
                Ok(Some($write))
            }

            fn read(&self, $value: $P) -> Result<$T, Problem> {
                Ok($read)
            }
        }
    )*};
}

plain! {
    bool, bool: |it| it, it;
    f64, f64: |it| it, it;
    i32, i32: |it| it, it;
    i64, i64: |it| it, it;
    u32, u32: |it| it, it;
    u64, u64: |it| it, it;
    u16, i32: |it| it.into(), it.try_into()?;
    u16, u32: |it| it.into(), it.try_into()?;
    Data, Bytes: |it| it.0, Data(it);
    String, Vec<u8>: |it| it.into_bytes(), text(it);
    Json, Vec<u8>: |it| serde_json::from_value::<String>(it)?.into_bytes(), text(it).into();
    Json, f64: |it| serde_json::from_value(it)?, it.into();
}

/// Replaces invalid bytes. Mesos uses proto2, which does not require UTF-8.
fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes)
        .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}

/// The names and numbers of an enumeration.
pub(super) struct Enum(pub(super) &'static [(&'static str, i32)]);

impl Enum {
    /// Returns the number of a value. A name without a number becomes `UNKNOWN` if that value exists, as in Mesos.
    fn number(&self, name: &str) -> Option<i32> {
        let named = |name| Some(self.0.iter().find(|value| value.0 == name)?.1);
        named(name)
            .or_else(|| name.parse().ok())
            .or_else(|| named("UNKNOWN").filter(|_| !name.is_empty()))
    }

    /// Returns the name of a value. A number without a name becomes its digits, so that it can be passed on.
    fn name<T: for<'a> From<&'a str>>(&self, number: i32) -> T {
        match self.0.iter().find(|value| value.1 == number) {
            Some(value) => value.0.into(),
            None => number.to_string().as_str().into(),
        }
    }
}

macro_rules! named {
    ($($T:ty),*) => {$(
        impl Convert<$T, i32> for Enum {
            fn write(&self, value: $T) -> Result<Option<i32>, Problem> {
                Ok(self.number(value.as_str()))
            }

            fn read(&self, number: i32) -> Result<$T, Problem> {
                Ok(self.name(number))
            }
        }
    )*};
}

named! { CapabilityType, ExecutorType, ReservationType, StatusReason, StatusSource, String, TaskState, ValueType }

impl Convert<Json, i32> for Enum {
    fn write(&self, value: Json) -> Result<Option<i32>, Problem> {
        Ok(self.number(&serde_json::from_value::<String>(value)?))
    }

    fn read(&self, number: i32) -> Result<Json, Problem> {
        Ok(self.name(number))
    }
}

/// A field that must exist.
pub(super) mod required {
    use super::*;

    pub(in crate::protobuf) fn write<T, P>(
        with: &impl Convert<T, P>,
        field: T,
    ) -> Result<Option<P>, Problem> {
        with.write(field)
    }

    pub(in crate::protobuf) fn read<T, P>(
        with: &impl Convert<T, P>,
        field: Option<P>,
    ) -> Result<T, Problem> {
        with.read(field.ok_or_else(|| Problem::Value("it is missing".to_owned()))?)
    }
}

/// A field that has its default value if it is missing.
pub(super) mod defaulted {
    pub(in crate::protobuf) use super::required::write;
    use super::*;

    pub(in crate::protobuf) fn read<T: Default, P>(
        with: &impl Convert<T, P>,
        field: Option<P>,
    ) -> Result<T, Problem> {
        field.map_or_else(|| Ok(T::default()), |value| with.read(value))
    }
}

/// A field that may be missing.
pub(super) mod optional {
    use super::*;

    pub(in crate::protobuf) fn write<T, P>(
        with: &impl Convert<T, P>,
        field: Option<T>,
    ) -> Result<Option<P>, Problem> {
        field.map_or(Ok(None), |value| with.write(value))
    }

    pub(in crate::protobuf) fn read<T, P>(
        with: &impl Convert<T, P>,
        field: Option<P>,
    ) -> Result<Option<T>, Problem> {
        field.map(|value| with.read(value)).transpose()
    }
}

/// A list.
pub(super) mod repeated {
    use super::*;

    pub(in crate::protobuf) fn write<T, P>(
        with: &impl Convert<T, P>,
        field: Vec<T>,
    ) -> Result<Vec<P>, Problem> {
        field
            .into_iter()
            .filter_map(|value| with.write(value).transpose())
            .collect()
    }

    pub(in crate::protobuf) fn read<T, P>(
        with: &impl Convert<T, P>,
        field: Vec<P>,
    ) -> Result<Vec<T>, Problem> {
        field.into_iter().map(|value| with.read(value)).collect()
    }
}

/// A JSON object with arbitrary keys. Protobuf does not distinguish an empty one from a missing one.
pub(super) mod map {
    use super::*;

    pub(in crate::protobuf) fn write<P>(
        with: &impl Convert<Json, P>,
        field: Option<Json>,
    ) -> Result<BTreeMap<String, P>, Problem> {
        let object: BTreeMap<String, Json> = field
            .map(serde_json::from_value)
            .transpose()?
            .unwrap_or_default();
        let mut pairs = BTreeMap::new();
        for (key, value) in object {
            pairs.extend(with.write(value)?.map(|value| (key, value)));
        }
        Ok(pairs)
    }

    pub(in crate::protobuf) fn read<P>(
        with: &impl Convert<Json, P>,
        field: BTreeMap<String, P>,
    ) -> Result<Option<Json>, Problem> {
        let pairs = field
            .into_iter()
            .map(|(key, value)| Ok((key, with.read(value)?)));
        let object = pairs.collect::<Result<serde_json::Map<_, _>, Problem>>()?;
        Ok((!object.is_empty()).then_some(Json::Object(object)))
    }
}
