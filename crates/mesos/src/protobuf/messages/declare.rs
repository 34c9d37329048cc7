//! Declares messages and enumerations.

/// Declares structs for `prost`, and their conversions.
///
/// `Name for Type { 1 field: label kind; }` is a message whose fields have the names of those of `Type`. The compiler
/// checks that none is left out. With `for Json`, the public form is a JSON object with these keys.
///
/// * A label is a module of `convert`: `required`, `defaulted`, `optional`, `repeated`, `map`.
/// * A kind is a scalar type of protobuf, `message Name` or `enum NAME`.
macro_rules! messages {
    ($($Name:ident for $($Type:ident)::+ {
        $($number:tt $field:ident: $label:ident $kind:ident $($Of:ident)?;)*
    })*) => {$(
        structure!($Name {} $($number $field $label [$kind $($Of)?])*);
        conversion!($Name for $($Type)::+ { $($field $label [$kind $($Of)?])* });
    )*};
}

/// Builds the struct field by field, because attributes cannot contain macros.
macro_rules! structure {
    ($Name:ident { $($fields:tt)* }) => {
        #[derive(PartialEq, prost::Message)]
        pub(in crate::protobuf) struct $Name { $($fields)* }
    };
    ($Name:ident $fields:tt $number:tt $field:ident $label:ident $kind:tt $($rest:tt)*) => {
        structure!(@kind $kind $Name $fields $label $number $field $($rest)*);
    };
    // In a box, so that many empty messages in a record do not take much memory.
    (@kind [message $Of:ident] $($rest:tt)*) => { structure!(@label [message] Box<$Of>, $($rest)*); };
    (@kind [enum $Of:ident] $($rest:tt)*) => { structure!(@label [int32] i32, $($rest)*); };
    (@kind [string] $($rest:tt)*) => { structure!(@label [bytes = "vec"] Vec<u8>, $($rest)*); };
    (@kind [bytes] $($rest:tt)*) => { structure!(@label [bytes = "bytes"] bytes::Bytes, $($rest)*); };
    (@kind [bool] $($rest:tt)*) => { structure!(@label [bool] bool, $($rest)*); };
    (@kind [double] $($rest:tt)*) => { structure!(@label [double] f64, $($rest)*); };
    (@kind [int32] $($rest:tt)*) => { structure!(@label [int32] i32, $($rest)*); };
    (@kind [int64] $($rest:tt)*) => { structure!(@label [int64] i64, $($rest)*); };
    (@kind [uint32] $($rest:tt)*) => { structure!(@label [uint32] u32, $($rest)*); };
    (@kind [uint64] $($rest:tt)*) => { structure!(@label [uint64] u64, $($rest)*); };
    (@label [message] $T:ty, $Name:ident { $($fields:tt)* } map $number:tt $field:ident $($rest:tt)*) => {
        structure!($Name {
            $($fields)* #[prost(btree_map = "string, message", tag = $number)]
            $field: std::collections::BTreeMap<String, $T>,
        } $($rest)*);
    };
    (@label [$($kind:tt)*] $T:ty, $Name:ident { $($fields:tt)* } repeated $number:tt $field:ident $($rest:tt)*) => {
        structure!($Name { $($fields)* #[prost($($kind)*, repeated, tag = $number)] $field: Vec<$T>, } $($rest)*);
    };
    (@label [$($kind:tt)*] $T:ty, $Name:ident { $($fields:tt)* } $one:ident $number:tt $field:ident $($rest:tt)*) => {
        structure!($Name { $($fields)* #[prost($($kind)*, optional, tag = $number)] $field: Option<$T>, } $($rest)*);
    };
}

/// Implements `write` and `read`. Keys of JSON objects without a number are left out.
macro_rules! conversion {
    ($Name:ident for Json { $($field:ident $label:ident $kind:tt)* }) => {
        impl $Name {
            #[allow(unused_mut, unused_variables, reason = "some messages have no fields")]
            fn write(mut object: serde_json::Map<String, Json>) -> Result<Self, Error> {
                Ok(Self { $($field: {
                    let field = object.remove(json_key(stringify!($field))).filter(|field| !field.is_null());
                    let field: Option<conversion!(@json $label)> = field.map(serde_json::from_value).transpose()
                        .map_err(|error| Problem::from(error).at(stringify!($Name), stringify!($field)))?;
                    conversion!(@field write $Name $field $label $kind field.unwrap_or_default())
                },)* })
            }

            fn read(self) -> Result<Json, Error> {
                Ok(json_object([$({
                    let field: conversion!(@json $label) =
                        conversion!(@field read $Name $field $label $kind self.$field);
                    (stringify!($field), field.into())
                },)*]))
            }
        }

        conversion!(@nested $Name Json, |value| serde_json::from_value(value)?);
    };
    ($Name:ident for $Type:path { $($field:ident $label:ident $kind:tt)* }) => {
        impl $Name {
            pub(in crate::protobuf) fn write(value: $Type) -> Result<Self, Error> {
                Ok(Self { $($field: conversion!(@field write $Name $field $label $kind value.$field),)* })
            }

            pub(in crate::protobuf) fn read(self) -> Result<$Type, Error> {
                type Public = $Type;
                Ok(Public { $($field: conversion!(@field read $Name $field $label $kind self.$field),)* })
            }
        }

        conversion!(@nested $Name $Type, |value| value);
    };
    (@field $verb:ident $Name:ident $field:ident $label:ident [$($kind:tt)*] $value:expr) => {
        convert::$label::$verb(&conversion!(@with $($kind)*), $value)
            .map_err(|problem| problem.at(stringify!($Name), stringify!($field)))?
    };
    (@json repeated) => { Vec<Json> };
    (@json $single:ident) => { Option<Json> };
    (@with enum $Of:ident) => { $Of };
    (@with $($other:tt)*) => { Plain };
    (@nested $Name:ident $Type:ty, |$value:ident| $fields:expr) => {
        impl Convert<$Type, Box<$Name>> for Plain {
            fn write(&self, $value: $Type) -> Result<Option<Box<$Name>>, Problem> {
                Ok(Some(Box::new($Name::write($fields).map_err(Problem::Nested)?)))
            }

            fn read(&self, value: Box<$Name>) -> Result<$Type, Problem> {
                value.read().map_err(Problem::Nested)
            }
        }
    };
}

/// `NAME { VALUE = 1; }`
macro_rules! enums {
    ($($Name:ident { $($value:ident = $number:literal;)* })*) => {$(
        pub(super) const $Name: Enum = Enum(&[$((stringify!($value), $number)),*]);
    )*};
}
