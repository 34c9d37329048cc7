//! Finds keys that have the name of an earlier release. Each of them is also an alias of its field.

use toml::de::{DeTable, DeValue};

/// The table that contains a key, its old name and its new name.
const RENAMED: [(&str, &str, &str); 4] = [
    ("", "spill", "failover"),
    ("pool", "brake", "circuit_breaker"),
    ("pool.circuit_breaker", "least_agents", "min_agents"),
    ("pool.circuit_breaker", "calm_s", "cooldown_s"),
];

/// A key with its old name in a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct OldKey {
    /// From 1.
    pub(super) line: usize,
    pub(super) old: &'static str,
    pub(super) new: &'static str,
}

/// Returns the old keys of a file, in the order of their lines. A table with both names of a key is an error.
pub(super) fn find(text: &str) -> Result<Vec<OldKey>, String> {
    let file = DeTable::parse(text).map_err(|error| super::syntax::describe(text, &error))?;
    let mut found = Vec::new();
    search(text, "", file.get_ref(), &mut found)?;
    found.sort_by_key(|key| key.line);
    Ok(found)
}

/// `path` is the place of `table` in the file, with the new names.
fn search(
    text: &str,
    path: &str,
    table: &DeTable<'_>,
    found: &mut Vec<OldKey>,
) -> Result<(), String> {
    for (key, value) in table {
        let mut name: &str = key.get_ref();
        if let Some(&(_, old, new)) = RENAMED.iter().find(|it| (it.0, it.1) == (path, name)) {
            let line = text[..key.span().start].matches('\n').count() + 1;
            if table.keys().any(|key| key.get_ref() == new) {
                return Err(format!(
                    "line {line}: cannot use both `{old}` and `{new}`: they are two names of one key; remove `{old}`"
                ));
            }
            found.push(OldKey { line, old, new });
            name = new;
        }
        let values = match value.get_ref() {
            DeValue::Array(items) => &items[..],
            _ => std::slice::from_ref(value),
        };
        let below = format!("{path}.{name}");
        for inner in values.iter().filter_map(|it| it.get_ref().as_table()) {
            search(text, below.trim_start_matches('.'), inner, found)?;
        }
    }
    Ok(())
}
