//! Places: every field that an object has, or by its schema could have.

use api_json::{Map, Value};
use api_schema::{Definitions, Schema, Type};

/// A step on the way to a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Field(String),
    Item(usize),
}

/// A field, and its type.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub(crate) steps: Vec<Step>,
    pub(crate) ty: Type,
    /// Whether the object has the struct, list or map that the field is in.
    pub(crate) has_parent: bool,
}

/// The places of an object. Without a schema they are the fields that it has.
pub(crate) fn of(schema: Option<Schema<'_>>, object: &Value) -> Vec<Place> {
    let mut walk = Walk {
        definitions: Definitions::builtin(),
        steps: Vec::new(),
        open: Vec::new(),
        found: Vec::new(),
    };
    match schema {
        Some(schema) => {
            for field in schema.root.fields() {
                walk.step(Step::Field(field.name().to_owned()), &field.ty, object);
            }
        }
        None => walk.below(&Type::Any, object),
    }
    walk.found
}

struct Walk<'a> {
    definitions: &'a Definitions,
    steps: Vec<Step>,
    /// The structs on the way here: JSON Schema's type contains itself.
    open: Vec<usize>,
    found: Vec<Place>,
}

impl Walk<'_> {
    fn step(&mut self, step: Step, ty: &Type, parent: &Value) {
        let value = step.of(parent);
        self.steps.push(step);
        self.found.push(Place {
            steps: self.steps.clone(),
            ty: ty.clone(),
            has_parent: !parent.is_null(),
        });
        self.below(ty, value);
        self.steps.pop();
    }

    fn below(&mut self, ty: &Type, value: &Value) {
        let keys = || {
            value
                .as_object()
                .into_iter()
                .flat_map(Map::keys)
                .map(|key| Step::Field(key.to_string()))
        };
        let count = value.as_array().map_or(0, Vec::len);
        match ty {
            Type::Struct(index) | Type::Either(index, _)
                if !value.is_null() || !self.open.contains(index) =>
            {
                self.open.push(*index);
                for field in self.definitions.at(*index).fields() {
                    self.step(Step::Field(field.name().to_owned()), &field.ty, value);
                }
                self.open.pop();
            }
            Type::List(item) => {
                (0..count.max(1)).for_each(|index| self.step(Step::Item(index), item, value))
            }
            Type::Map(entry) if keys().next().is_none() => {
                self.step(Step::Field("cpu".to_owned()), entry, value)
            }
            Type::Map(entry) => keys().for_each(|key| self.step(key, entry, value)),
            Type::Any => {
                keys().chain((0..count).map(Step::Item)).for_each(|step| self.step(step, ty, value))
            }
            _ => {}
        }
    }
}

impl Step {
    fn of<'v>(&self, value: &'v Value) -> &'v Value {
        match self {
            Self::Field(name) => &value[name],
            Self::Item(index) => &value[*index],
        }
    }
}

impl Place {
    /// As a JSON pointer, but for escapes.
    pub(crate) fn pattern(&self) -> String {
        let shown = |step: &Step| match step {
            Step::Field(name) => format!("/{name}"),
            Step::Item(index) => format!("/{index}"),
        };
        self.steps.iter().map(shown).collect()
    }

    /// The field of the object itself that the place lies in.
    pub(crate) fn top(&self) -> &str {
        match self.steps.first() {
            Some(Step::Field(name)) => name,
            _ => "",
        }
    }

    pub(crate) fn is_in_status(&self) -> bool {
        self.top() == "status"
    }

    pub(crate) fn get<'v>(&self, object: &'v Value) -> &'v Value {
        self.steps.iter().fold(object, |value, step| step.of(value))
    }

    /// The object with another value here. Missing parents are made.
    pub(crate) fn with(&self, object: &Value, value: Value) -> Value {
        let mut changed = object.clone();
        *self.steps.iter().fold(&mut changed, |at, step| match step {
            Step::Field(name) => &mut at[name],
            Step::Item(index) => {
                if at.as_array().is_none_or(Vec::is_empty) {
                    *at = vec![Value::Null].into();
                }
                &mut at[*index]
            }
        }) = value;
        changed
    }
}
