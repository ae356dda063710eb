//! Parses the spec of a limit, and rejects unknown fields. Tested by `tests/test_options.py`.

use pyo3::prelude::*;
use pyo3::types::PyString;
use serde_json::Value;
use sluice_api::Rate;
use sluice_api::slot_names::BadSlotNames;
use sluice_client::LimitTemplate;

use crate::exception::invalid;

/// Parses anything that `sluice._limits.spec` accepts.
pub(crate) fn template(value: &Bound<'_, PyAny>) -> PyResult<LimitTemplate> {
    let text: String = value
        .py()
        .import("sluice._limits")?
        .call_method1("spec", (value,))?
        .extract()?;

    let failed = |cause: String| invalid(format!("invalid limit {value}: {cause}"));
    let parsed = || -> serde_json::Result<_> {
        let input: Value = serde_json::from_str(&text)?;
        let template: LimitTemplate = serde_json::from_value(input.clone())?;
        let unknown = unknown_field(&input, &serde_json::to_value(&template)?, "");
        Ok((template, input, unknown))
    };

    match parsed().map_err(|error| failed(error.to_string()))? {
        (template, input, None) => {
            complete_names(template, &input).map_err(|why| failed(why.to_string()))
        }
        (_, _, Some(pointer)) => {
            let field = pointer.trim_start_matches('/').replace('/', ".");
            Err(failed(format!(
                "unknown field {field:?}; use the fields of a ConcurrencyLimit spec, such as slots, decay and perWorker"
            )))
        }
    }
}

/// Returns the rate if the spec is a rate string.
pub(crate) fn rate(value: &Bound<'_, PyAny>) -> Option<Rate> {
    value.cast::<PyString>().ok()?.to_str().ok()?.parse().ok()
}

/// Validates the slot names, and gives the limit one slot for each unless `input` sets `slots`.
fn complete_names(
    mut template: LimitTemplate,
    input: &Value,
) -> Result<LimitTemplate, BadSlotNames> {
    match template.checked_names()? {
        Some(names) if input.get("slots").is_none() => template.slots = names.count(),
        None if input.get("slotNames").is_some() => return Err(BadSlotNames::Empty),
        _ => {}
    }
    Ok(template)
}

/// Returns the JSON pointer of the first field at or below `pointer` that parsing has ignored.
fn unknown_field(input: &Value, parsed: &Value, pointer: &str) -> Option<String> {
    if parsed.pointer(pointer).is_none() && is_ignored(input, pointer) {
        return Some(pointer.to_owned());
    }

    let children: Vec<String> = match input.pointer(pointer)? {
        Value::Object(fields) => {
            let escaped = |name: &String| name.replace('~', "~0").replace('/', "~1");
            fields.keys().map(escaped).collect()
        }
        Value::Array(items) => (0..items.len()).map(|index| index.to_string()).collect(),
        _ => return None,
    };
    children
        .iter()
        .find_map(|child| unknown_field(input, parsed, &format!("{pointer}/{child}")))
}

/// Distinguishes an unknown field from a known one that is omitted when empty: no known field accepts a fraction.
fn is_ignored(input: &Value, pointer: &str) -> bool {
    let mut probe = input.clone();
    if let Some(field) = probe.pointer_mut(pointer) {
        *field = Value::from(0.5);
    }
    serde_json::from_value::<LimitTemplate>(probe).is_ok()
}
