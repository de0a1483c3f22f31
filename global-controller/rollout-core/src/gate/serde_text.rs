//! Serde support for types that are represented as strings.

/// Implements `Serialize` using `Display` and `Deserialize` using `FromStr`, or another parser for stored text.
macro_rules! as_text {
    ($type:ty) => {
        as_text!($type, str::parse::<$type>);
    };
    ($type:ty, $parse:expr) => {
        impl ::serde::Serialize for $type {
            fn serialize<S: ::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> ::serde::Deserialize<'de> for $type {
            fn deserialize<D: ::serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as ::serde::Deserialize>::deserialize(deserializer)?;
                $parse(&text).map_err(::serde::de::Error::custom)
            }
        }
    };
}

pub(crate) use as_text;
