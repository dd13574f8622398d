//! The macros that declare views and enums.

/// Declares a view. `$empty` is the value of its `Default`.
macro_rules! view {
    ($(#[$doc:meta])* $name:ident $(<$item:ident>)?, $empty:expr) => {
        $(#[$doc])*
        #[repr(transparent)]
        pub struct $name $(<$item>)? (api_json::Value $(, std::marker::PhantomData<$item>)?);

        // SAFETY: declared above as transparent over a value, without further invariants.
        #[allow(unsafe_code)]
        unsafe impl $(<$item>)? $crate::cast::Transparent for $name $(<$item>)? {}

        impl $(<$item: 'static>)? $crate::View for $name $(<$item>)? {
            #[inline(always)]
            fn from_json(value: api_json::Value) -> Self {
                Self(value $(, std::marker::PhantomData::<$item>)?)
            }

            #[inline(always)]
            fn json(&self) -> &api_json::Value {
                &self.0
            }

            #[inline(always)]
            fn json_mut(&mut self) -> &mut api_json::Value {
                &mut self.0
            }
        }

        impl $(<$item>)? Default for $name $(<$item>)? {
            #[inline]
            fn default() -> Self {
                Self($empty $(, std::marker::PhantomData::<$item>)?)
            }
        }

        impl $(<$item>)? Clone for $name $(<$item>)? {
            #[inline]
            fn clone(&self) -> Self {
                Self(self.0.clone() $(, std::marker::PhantomData::<$item>)?)
            }
        }

        impl $(<$item>)? PartialEq for $name $(<$item>)? {
            #[inline]
            fn eq(&self, other: &Self) -> bool {
                self.0 == other.0
            }
        }

        impl $(<$item>)? Eq for $name $(<$item>)? {}

        impl $(<$item>)? std::fmt::Debug for $name $(<$item>)? {
            #[inline]
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Debug::fmt(&self.0, formatter)
            }
        }

        impl $(<$item>)? api_json::ToValue for $name $(<$item>)? {
            #[inline]
            fn to_value(&self) -> api_json::Value {
                self.0.clone()
            }
        }

        impl $(<$item>)? $crate::Assign<Self> for $name $(<$item>)? {}
    };
}

/// Declares the view of a struct.
macro_rules! structure {
    ($name:ident) => {
        view!($name, api_json::Value::Object(api_json::Map::new()));
    };
}

/// Declares an enum of strings.
macro_rules! enumeration {
    ($name:ident { $($variant:ident = $text:literal),* }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $name {
            $($variant),*
        }

        impl $name {
            /// The value as the API writes it.
            #[inline]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text),*
                }
            }

            /// The value of a text, if the API knows it.
            #[inline]
            pub fn parse(text: &str) -> Option<Self> {
                match text {
                    $($text => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }

        impl $crate::Enum for $name {
            const NAMES: &'static [&'static str] = &[$($text),*];
        }

        impl $crate::Type for $name {
            type Read<'a> = Option<Self>;

            #[inline]
            fn read(value: &api_json::Value) -> Option<Self> {
                Self::parse(value.as_str()?)
            }
        }

        impl std::fmt::Display for $name {
            #[inline]
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.pad(self.as_str())
            }
        }

        impl api_json::ToValue for $name {
            #[inline]
            fn to_value(&self) -> api_json::Value {
                api_json::Value::String(api_json::Text::new_static(self.as_str()))
            }
        }

        impl $crate::Assign<Self> for $name {}
    };
}

/// Declares what fields of a type can be set to.
macro_rules! assignable {
    ($($field:ty: $($source:ty),+;)*) => { $($(impl $crate::Assign<$field> for $source {})+)* };
}
