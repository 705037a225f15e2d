//! The type of each field of a Kubernetes object.
//!
//! `k8s_openapi` has no schema at run time, and ignores unknown fields. But its deserializers
//! announce the type and the field names that they expect, so a deserializer that follows one path
//! can record the expectation at the path's end.

use std::fmt::Display;
use std::iter;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, Deserializer, IntoDeserializer, Visitor};

/// The type of a field. The type is also the "error" with which the deserialization stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
pub enum FieldShape {
    /// An object with these fields.
    Object(&'static [&'static str]),
    /// An object with user-defined keys.
    Map,
    List,
    Text,
    Bool,
    /// An integer up to this maximum.
    Integer(i64),
    IntegerOrText,
    Quantity,
    /// A field that only the API server writes, such as a timestamp, or a path that does not exist.
    Unsupported,
}

impl de::Error for FieldShape {
    fn custom<T: Display>(_: T) -> Self {
        Self::Unsupported
    }
}

/// Returns the type of the field at `path` in an object.
pub(super) fn shape_at<Object: DeserializeOwned>(path: &[String]) -> FieldShape {
    Object::deserialize(PathFollower(path)).err().unwrap_or(FieldShape::Unsupported)
}

/// A deserializer of a document that contains only the remaining path.
struct PathFollower<'p>(&'p [String]);

impl PathFollower<'_> {
    fn enter<'de, V: Visitor<'de>>(
        self,
        shape: FieldShape,
        visitor: V,
    ) -> Result<V::Value, FieldShape> {
        let (key, rest) = self.0.split_first().ok_or(shape)?;
        visitor.visit_map(MapDeserializer::new(iter::once((key.as_str(), PathFollower(rest)))))
    }
}

impl IntoDeserializer<'_, FieldShape> for PathFollower<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! scalars {
    ($($method:ident => $shape:expr,)*) => {
        $(fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, FieldShape> {
            Err($shape)
        })*
    };
}

impl<'de> Deserializer<'de> for PathFollower<'_> {
    type Error = FieldShape;

    scalars! {
        deserialize_any => FieldShape::IntegerOrText,
        deserialize_string => FieldShape::Text,
        deserialize_bool => FieldShape::Bool,
        deserialize_i32 => FieldShape::Integer(i32::MAX.into()),
        deserialize_i64 => FieldShape::Integer(i64::MAX),
        deserialize_ignored_any => FieldShape::Unsupported,
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldShape> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: V,
    ) -> Result<V::Value, FieldShape> {
        Err(if name == "Quantity" { FieldShape::Quantity } else { FieldShape::Unsupported })
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldShape> {
        let (_, rest) = self.0.split_first().ok_or(FieldShape::List)?;
        visitor.visit_seq(SeqDeserializer::new(iter::once(PathFollower(rest))))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldShape> {
        self.enter(FieldShape::Map, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, FieldShape> {
        self.enter(FieldShape::Object(fields), visitor)
    }

    serde::forward_to_deserialize_any! {
        i8 i16 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct tuple tuple_struct enum identifier
    }
}
