//! Typed views of Kubernetes objects. A view borrows a JSON value and reads each field on demand.
//!
//! Objects stay JSON, because field ownership needs the fields that tsinfra does not model. A view
//! does not check the object's kind: a missing or mistyped field reads as `None`, `false` or an
//! empty list.

use std::{iter, slice};

use serde_json::Value;

/// Declares a typed wrapper around a JSON value, with one accessor for each
/// `name: type = "JSON pointer"`. Other crates cannot read the `diagnosed` fields, and use the
/// `diagnosis` module instead.
macro_rules! view {
    (
        $(#[$doc:meta])* $view:ident { $($(#[$about:meta])* $name:ident: $type:ty = $pointer:expr,)* }
        $(diagnosed { $($(#[$raw_doc:meta])* $raw:ident: $raw_type:ty = $raw_pointer:expr,)* })?
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug)]
        pub struct $view<'a>(pub &'a serde_json::Value);

        impl<'a> $view<'a> {
            $($(#[$about])* pub fn $name(self) -> $type {
                $crate::k8s::views::FieldValue::read($crate::k8s::object::at(self.0, $pointer))
            })*
            $($($(#[$raw_doc])* pub(crate) fn $raw(self) -> $raw_type {
                $crate::k8s::views::FieldValue::read($crate::k8s::object::at(self.0, $raw_pointer))
            })*)?
        }

        impl<'a> From<&'a serde_json::Value> for $view<'a> {
            fn from(value: &'a serde_json::Value) -> Self {
                Self(value)
            }
        }

        impl<'a> $crate::k8s::views::FieldValue<'a> for $view<'a> {
            fn read(field: Option<&'a serde_json::Value>) -> Self {
                Self(field.unwrap_or(&serde_json::Value::Null))
            }
        }
    };
}

mod basic;
mod pod;
mod storage;
mod workload;

pub use basic::*;
pub use pod::*;
pub use storage::*;
pub use workload::*;

/// An iterator over a JSON list field that yields each item as a typed wrapper or as `&Value`.
pub type ListItems<'a, T> = iter::Map<slice::Iter<'a, Value>, fn(&'a Value) -> T>;

/// A type that can be read from an optional JSON field, and so returned by an accessor that `view!`
/// declares.
trait FieldValue<'a> {
    fn read(field: Option<&'a Value>) -> Self;
}

impl<'a> FieldValue<'a> for Option<&'a Value> {
    fn read(field: Option<&'a Value>) -> Self {
        field
    }
}

impl<'a> FieldValue<'a> for Option<&'a str> {
    fn read(field: Option<&'a Value>) -> Self {
        field?.as_str()
    }
}

impl FieldValue<'_> for Option<i64> {
    fn read(field: Option<&Value>) -> Self {
        field?.as_i64()
    }
}

impl FieldValue<'_> for Option<bool> {
    fn read(field: Option<&Value>) -> Self {
        field?.as_bool()
    }
}

impl FieldValue<'_> for bool {
    fn read(field: Option<&Value>) -> Self {
        field.is_some_and(|value| *value == true)
    }
}

impl<'a, T: From<&'a Value>> FieldValue<'a> for ListItems<'a, T> {
    fn read(field: Option<&'a Value>) -> Self {
        let items: &[Value] = field.and_then(Value::as_array).map_or(&[], Vec::as_slice);
        items.iter().map(T::from as fn(&'a Value) -> T)
    }
}
