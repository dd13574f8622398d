//! What defaulting needs beyond [`View::set_default`], [`View::entry`] and [`View::get_mut`].

use api_types::{Assign, Field, ListOf, View};

/// Defaults of fields whose Go types are not pointers, so that an empty value is the same as none.
pub(crate) trait Defaults: View {
    /// Sets a text or an enum that is absent or empty.
    #[inline]
    fn default_text<T>(&mut self, name: Field<Self, T>, to: impl Assign<T>) {
        if self.text(name).is_none_or(str::is_empty) {
            self.set(name, to);
        }
    }

    /// Sets a number that is absent or 0.
    #[inline]
    fn default_number(&mut self, name: Field<Self, i64>, to: i64) {
        if self.get(name).unwrap_or(0) == 0 {
            self.set(name, to);
        }
    }

    /// The items of a list, to change. An absent list is not made.
    #[inline]
    fn each_mut<T: View>(&mut self, name: Field<Self, ListOf<T>>) -> std::slice::IterMut<'_, T> {
        self.get_mut(name).map(|list| list.iter_mut()).unwrap_or_default()
    }
}

impl<V: View> Defaults for V {}
