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
    let input: Value = serde_json::from_str(&text).map_err(|error| failed(error.to_string()))?;
    let mut unknown = None;
    let template = serde_ignored::deserialize(&input, |path| {
        // The path has a `?` for each `Option`.
        unknown.get_or_insert_with(|| path.to_string().replace("?.", ""));
    })
    .map_err(|error| failed(error.to_string()))?;

    match unknown {
        None => complete_names(template, &input).map_err(|why| failed(why.to_string())),
        Some(field) => Err(failed(format!(
            "unknown field {field:?}; use the fields of a ConcurrencyLimit spec, such as slots, decay and perWorker"
        ))),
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
