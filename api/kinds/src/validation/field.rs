//! A value together with its path, so that a check names a field once.

use std::collections::BTreeSet;
use std::ops::RangeBounds;

use api_json::Value;

use crate::findings::Findings;
use crate::names::NameRule;
use crate::path::Path;

/// A field of an object. One that is absent has the value null.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field<'a> {
    pub(crate) value: &'a Value,
    pub(crate) at: Path<'a>,
}

fn descend<'a>(value: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(value, |value, name| &value[name])
}

impl<'a> Field<'a> {
    /// A field of the object itself; a deeper one when the path has dots.
    pub(crate) fn of(object: &'a Value, path: &'a str) -> Self {
        Self { value: descend(object, path), at: Path::root(path) }
    }

    /// A field below this one; a deeper one when the path has dots.
    pub(crate) fn get<'b>(&'b self, path: &'b str) -> Field<'b> {
        Field { value: descend(self.value, path), at: self.at.field(path) }
    }

    /// As [`Field::get`], if the field is set.
    pub(crate) fn find<'b>(&'b self, path: &'b str) -> Option<Field<'b>> {
        Some(self.get(path)).filter(Field::is_set)
    }

    /// The items of a list.
    pub(crate) fn items(&self) -> impl Iterator<Item = Field<'_>> {
        self.values().iter().enumerate().map(|(index, value)| Field { value, at: self.at.index(index) })
    }

    /// The entries of a map.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&str, Field<'_>)> {
        let entries = self.value.as_object().into_iter().flatten();
        entries.map(|(key, value)| (key.as_str(), Field { value, at: self.at.key(key) }))
    }

    fn values(&self) -> &'a [Value] {
        self.value.as_array().map_or(&[], |items| items.as_slice())
    }

    pub(crate) fn text(&self) -> &'a str {
        self.value.as_str().unwrap_or_default()
    }

    pub(crate) fn integer(&self) -> i64 {
        self.value.as_i64().unwrap_or(0)
    }

    pub(crate) fn is_set(&self) -> bool {
        !self.value.is_null()
    }

    /// The number of items of a list, or of entries of a map.
    pub(crate) fn count(&self) -> usize {
        self.value.as_object().map_or(self.values().len(), |map| map.len())
    }

    /// Whether a list has this text.
    pub(crate) fn contains(&self, text: &str) -> bool {
        self.values().iter().any(|item| item == text)
    }

    /// Whether it is absent, an empty text or an empty list.
    pub(crate) fn is_empty(&self) -> bool {
        !self.is_set() || self.value == "" || (self.value.is_array() && self.count() == 0)
    }

    pub(crate) fn invalid(&self, detail: &str, findings: &mut Findings) {
        findings.invalid(self.at, self.value, detail);
    }

    /// It must not be empty. Returns whether it is given.
    pub(crate) fn require(&self, detail: &str, findings: &mut Findings) -> bool {
        if self.is_empty() {
            findings.required(self.at, detail);
        }
        !self.is_empty()
    }

    /// It must not be set.
    pub(crate) fn forbid(&self, detail: &str, findings: &mut Findings) {
        if self.is_set() {
            findings.forbidden(self.at, detail);
        }
    }

    /// It must follow the rule, which judges an absent name as an empty one.
    pub(crate) fn name(&self, rule: NameRule, findings: &mut Findings) {
        findings.names(self.at, self.text(), rule(self.text()));
    }

    pub(crate) fn optional_name(&self, rule: NameRule, findings: &mut Findings) {
        if !self.is_empty() {
            self.name(rule, findings);
        }
    }

    pub(crate) fn required_name(&self, rule: NameRule, findings: &mut Findings) {
        if self.require("", findings) {
            self.name(rule, findings);
        }
    }

    /// If it is set, it must be one of these.
    pub(crate) fn one_of(&self, supported: &[&str], findings: &mut Findings) {
        if self.is_set() {
            findings.one_of(self.at, self.text(), supported);
        }
    }

    pub(crate) fn required_one_of(&self, supported: &[&str], findings: &mut Findings) {
        if self.require("", findings) {
            self.one_of(supported, findings);
        }
    }

    /// If it is set, the number must be in the range.
    pub(crate) fn within(&self, range: impl RangeBounds<i64>, detail: &str, findings: &mut Findings) {
        if self.is_set() && !range.contains(&self.integer()) {
            self.invalid(detail, findings);
        }
    }

    pub(crate) fn max_bytes(&self, max: usize, findings: &mut Findings) {
        if self.text().len() > max {
            findings.too_long(self.at, max);
        }
    }

    /// Checks each item of a list, unless it has more than `max`.
    pub(crate) fn each(&self, max: usize, findings: &mut Findings, check: &dyn Fn(Field<'_>, &mut Findings)) {
        if self.count() > max {
            return findings.too_many(self.at, self.count(), max);
        }
        self.items().for_each(|item| check(item, findings));
    }

    /// The texts of a list must differ.
    pub(crate) fn unique(&self, findings: &mut Findings) {
        let mut seen = BTreeSet::new();
        for item in self.items().filter(|item| !seen.insert(item.text())) {
            findings.duplicate(item.at, item.value);
        }
    }

    /// The items of a list must differ in a field; a finding names that field.
    pub(crate) fn unique_field(&self, name: &str, findings: &mut Findings) {
        for item in self.repeated(name) {
            findings.duplicate(item.at.field(name), item.get(name).text());
        }
    }

    /// The items of a list must differ in a field; a finding names the item.
    pub(crate) fn unique_by(&self, name: &str, findings: &mut Findings) {
        for item in self.repeated(name) {
            findings.duplicate(item.at, item.get(name).text());
        }
    }

    fn repeated(&self, name: &str) -> impl Iterator<Item = Field<'_>> {
        let mut seen = BTreeSet::new();
        self.items().filter(move |item| !seen.insert(item.value[name].as_str().unwrap_or_default()))
    }

    /// A list with `*` must have nothing else.
    pub(crate) fn lone_wildcard(&self, others: &str, findings: &mut Findings) {
        if self.count() > 1 && self.contains("*") {
            self.invalid(&format!("if '*' is present, must not specify other {others}"), findings);
        }
    }

    /// Exactly one of these fields must be given.
    pub(crate) fn union(&self, members: &[&str], findings: &mut Findings) {
        let given: Vec<&str> = members.iter().copied().filter(|member| !self.get(member).is_empty()).collect();
        let (shown, how_many) = match given.len() {
            1 => return,
            0 => (String::new(), "one"),
            _ => (format!("{{{}}}", given.join(", ")), "exactly one"),
        };
        findings.invalid(self.at, shown.as_str(), &format!("must specify {how_many} of: `{}`", members.join("`, `")));
    }
}
