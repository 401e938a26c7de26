//! Turns types into values, because each type of state machine compiles much of the member again.

/// Defines an enum of these types, whose values are serialized exactly like the one inside.
#[macro_export]
macro_rules! any_of {
    ($visibility:vis $name:ident { $($variant:ident($type:ty),)* }) => {
        #[derive(Clone, serde::Serialize)]
        #[serde(untagged)]
        $visibility enum $name { $($variant($type),)* }

        $(impl From<$type> for $name {
            fn from(value: $type) -> $name {
                $name::$variant(value)
            }
        })*

        impl $name {
            /// Reads another value of the same type as this one.
            fn read_like<'de, D: serde::Deserializer<'de>>(&self, from: D) -> Result<$name, D::Error> {
                match self {
                    $($name::$variant(_) => serde::Deserialize::deserialize(from).map($name::$variant),)*
                }
            }
        }
    };
}
