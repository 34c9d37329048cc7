//! The names that values have in JSON and TOML.

/// Returns the name of a variant without fields.
pub(crate) fn variant_name(variant: impl serde::Serialize) -> String {
    let name = serde_json::json!(variant);
    name.as_str().unwrap_or_default().to_owned()
}
