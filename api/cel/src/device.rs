//! Device selectors of dynamic resource allocation: expressions over the variable `device`.

use std::collections::BTreeMap;

use api_json::Value;
use api_kinds::quantity::Quantity;

use crate::check::Env;
use crate::error::{CompileError, EvalError, Result, failed};
use crate::meter::{Budget, CALL_COST_MAX};
use crate::program::Program;
use crate::types::Type;
use crate::value::{Map, Val, Version};

/// The attributes and capacities of a device, as ResourceSlices limit them.
const ENTRIES_MAX: u64 = 32;
/// The length of a driver's name, and about that of an attribute's value.
const TEXT_BYTES_MAX: u64 = 63;

/// A compiled `selectors[].cel.expression`.
#[derive(Clone, Debug)]
pub struct DeviceSelector(Program);

impl DeviceSelector {
    /// Compiles an expression.
    pub fn compile(source: &str) -> Result<Self, CompileError> {
        let map = |value| Type::map(Type::String, value).bounded(ENTRIES_MAX);
        let fields = [
            ("driver", Type::String.bounded(TEXT_BYTES_MAX)),
            ("allowMultipleAllocations", Type::Bool),
            ("attributes", map(map(Type::Dyn.bounded(TEXT_BYTES_MAX)))),
            ("capacity", map(map(Type::Opaque("kubernetes.Quantity".into())))),
        ];
        match Env::new().variable("device", Type::object("kubernetes.DRADevice", fields)).compile(source) {
            Ok(program) if program.result_type().is_compatible(&Type::Bool) => Ok(Self(program)),
            Ok(program) => {
                Err(CompileError(format!("must evaluate to bool or the unknown type, not {}", program.result_type())))
            }
            Err(error) => Err(CompileError(format!("compilation failed: {error}"))),
        }
    }

    /// Whether it stays within the cost limit for every device.
    pub fn is_affordable(&self) -> bool {
        self.0.estimated_cost() <= CALL_COST_MAX
    }

    /// Whether it selects an item of a ResourceSlice's `spec.devices`.
    pub fn matches(&self, driver: &str, device: &Value) -> Result<bool, EvalError> {
        let fields = vec![
            ("driver".into(), driver.into()),
            ("allowMultipleAllocations".into(), (device["allowMultipleAllocations"] == true).into()),
            ("attributes".into(), by_domain(driver, &device["attributes"], attribute)?),
            (
                "capacity".into(),
                by_domain(driver, &device["capacity"], |entry| Quantity::of_json(&entry["value"]).map(Val::from))?,
            ),
        ];
        let result = self.0.eval(&[("device", Map::build(fields, None)?)], &mut Budget::new(CALL_COST_MAX))?;
        result
            .as_bool()
            .ok_or_else(|| failed(format!("CEL result of type {} could not be converted to bool", result.type_name())))
    }
}

/// Groups entries by the domain of their names, which is the driver's unless they have one. An unknown domain is empty.
fn by_domain<'a>(driver: &str, entries: &'a Value, convert: fn(&Value) -> Option<Val<'_>>) -> Result<Val<'a>> {
    let mut domains = BTreeMap::<&str, Vec<_>>::new();
    for (name, entry) in entries.as_object().into_iter().flatten() {
        let (domain, id) = name.split_once('/').unwrap_or((driver, name));
        let value = convert(entry).ok_or_else(|| failed(format!("attribute {name}: unsupported attribute value")))?;
        domains.entry(domain).or_default().push((id.into(), value));
    }
    let domains = domains.into_iter().map(|(domain, entries)| Ok((domain.into(), Map::build(entries, None)?)));
    Map::build(domains.collect::<Result<_>>()?, Some(Map::build(Vec::new(), None)?))
}

fn attribute(entry: &Value) -> Option<Val<'_>> {
    let version = |text: &Value| Some(Val::Semver(Version::parse(text.as_str()?, false)?.into()));
    let (field, value) = entry.as_object()?.iter().find(|(_, value)| !value.is_null())?;
    match field.as_str() {
        "version" => version(value),
        "versions" => value.as_array()?.iter().map(version).collect(),
        _ => Some(Val::json(value)),
    }
}
