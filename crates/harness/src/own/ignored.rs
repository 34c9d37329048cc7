//! The names of results, and the ones that the user has left out with `--ignore`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::results::Left;

/// Returns the name of a field. Types and wrappers are not part of it.
pub(super) fn inner_name(name: &str, key: &str) -> String {
    match (key.starts_with(['(', '$']), name) {
        (true, _) => name.to_owned(),
        (false, "") => key.to_owned(),
        (false, _) => format!("{name}/{key}"),
    }
}

/// Returns whether a name has one of the `ignored` names as whole parts. In these, `*` stands for any text without `/`.
pub(super) fn is_ignored(name: &str, ignored: &[String]) -> bool {
    let parts = Vec::from_iter(name.split('/'));
    ignored.iter().any(|ignored| {
        let patterns = Vec::from_iter(ignored.split('/'));
        let mut candidates = parts.windows(patterns.len());
        candidates.any(|it| {
            patterns
                .iter()
                .zip(it)
                .all(|(pattern, part)| fits(pattern, part))
        })
    })
}

fn fits(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = text.strip_prefix(start).and_then(|it| it.strip_suffix(end));
    let after = |text: &'_ str, piece: &str| text.find(piece).map(|at| at + piece.len());
    between.is_some_and(|text| {
        let mut pieces = middle.split('*');
        pieces
            .try_fold(0, |at, piece| Some(at + after(&text[at..], piece)?))
            .is_some()
    })
}

/// Removes the ignored curves, outputs, files and fields. Returns those of the `ignored` names that it has found.
pub(super) fn remove(left: &mut Left, ignored: &[String]) -> BTreeSet<String> {
    fn remove_in(value: &mut Value, name: &str, stays: &mut impl FnMut(&str) -> bool) {
        if let Value::Object(fields) = value {
            fields.retain(|key, inner| {
                let name = inner_name(name, key);
                remove_in(inner, &name, stays);
                stays(&name)
            });
        }
    }
    let mut found = BTreeSet::new();
    let mut stays = |name: &str| {
        let fitting = ignored
            .iter()
            .filter(|it| is_ignored(name, std::slice::from_ref(it)));
        found.extend(fitting.cloned());
        !is_ignored(name, ignored)
    };
    left.curves.retain(|name, _| stays(name));
    remove_in(&mut left.outputs, "", &mut stays);
    found
}

/// Replaces the working directories of attempts in all texts and names. Libraries save them, and each run has other ones.
pub(super) fn hide_folders(value: &mut Value, folders: &BTreeSet<String>) {
    let hide = |text: &str| {
        let mut starts = text.match_indices('/').map(|it| &text[it.0..]);
        let found = starts.find_map(|rest| {
            let folder = folders.range(..=rest.to_owned()).next_back()?;
            rest.starts_with(folder).then_some(folder)
        });
        found.map_or_else(|| text.to_owned(), |it| text.replace(it, "WORKDIR"))
    };
    match value {
        Value::String(text) => *text = hide(text),
        Value::Array(items) => items.iter_mut().for_each(|it| hide_folders(it, folders)),
        Value::Object(fields) => {
            fields.values_mut().for_each(|it| hide_folders(it, folders));
            *fields = std::mem::take(fields)
                .into_iter()
                .map(|(key, it)| (hide(&key), it))
                .collect();
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ignored_names_are_whole_parts_of_a_path() {
        let mut found = Left {
            outputs: json!({"out/a.pt": {"config": {"mode": 1, "model": 2}, "mode": 3}}),
            curves: [("loss".to_owned(), [(1, 1.0)].into())].into(),
            ..Left::default()
        };
        remove(&mut found, &["config/mode", "loss"].map(str::to_owned));
        let rest = json!({"out/a.pt": {"config": {"model": 2}, "mode": 3}});
        assert!(found.outputs == rest && found.curves.is_empty());
    }

    #[test]
    fn working_directory_is_the_same_in_each_run() {
        let mut value = json!({"best": {"/a/1/work/best.pt": 1}, "path": ["at /a/2/work", "/a/3"]});
        hide_folders(
            &mut value,
            &["/a/1/work", "/a/2/work"].map(str::to_owned).into(),
        );
        assert_eq!(
            value,
            json!({"best": {"WORKDIR/best.pt": 1}, "path": ["at WORKDIR", "/a/3"]})
        );
    }

    #[test]
    fn star_stands_for_text_within_one_part() {
        let ignored = ["logs/events.*.host*.0".to_owned()];
        let names = [
            "a/logs/events.17.host2.0",
            "logs/events.17/.host2.0",
            "logs/events.1.0",
        ];
        assert_eq!(
            names.map(|it| is_ignored(it, &ignored)),
            [true, false, false]
        );
    }
}
