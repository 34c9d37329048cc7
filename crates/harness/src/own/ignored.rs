//! The names of results, and the ones that the user has left out with `--ignore`.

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

/// Removes the ignored curves, outputs, files and fields.
pub(super) fn remove(left: &mut Left, ignored: &[String]) {
    fn remove_in(value: &mut Value, name: &str, ignored: &[String]) {
        if let Value::Object(fields) = value {
            fields.retain(|key, inner| {
                let name = inner_name(name, key);
                remove_in(inner, &name, ignored);
                !is_ignored(&name, ignored)
            });
        }
    }
    left.curves.retain(|name, _| !is_ignored(name, ignored));
    remove_in(&mut left.outputs, "", ignored);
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
