//! Shows the values that differ between two runs.

use std::collections::BTreeSet;

use meson_core::expression::ArtifactRef;
use serde_json::Value;

use super::SIDES;
use super::side::Values;
use crate::output::{show, values};

/// A longer value gets a line of its own, so that the table fits into a terminal.
const CELL_CHARS: usize = 24;
/// These limits do not apply to `--verbose`.
const LINE_CHARS: usize = 200;
const ROWS: usize = 30;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Parameter,
    Setting,
    Result,
}

/// Describes the values that differ, or `all`.
pub(super) fn text(kind: Kind, [a, b]: [&Values; 2], all: bool) -> String {
    let title = match kind {
        Kind::Parameter => "parameter",
        Kind::Setting => "setting",
        Kind::Result => "result",
    };
    let mut names = BTreeSet::from_iter(a.keys().chain(b.keys()));
    // Names with `$` are details, such as the number of a signal.
    names.retain(|it| !it.contains(".$"));
    // The settings are only a part of a definition.
    let can_be_same = !names.is_empty() && kind != Kind::Setting;
    names.retain(|it| all || a.get(*it) != b.get(*it));
    if names.is_empty() && can_be_same {
        return format!("the runs have the same {title}s");
    }
    let (rows, chars) = if all {
        (usize::MAX, usize::MAX)
    } else {
        (ROWS, LINE_CHARS)
    };
    let (mut short, mut lines) = (Vec::new(), Vec::new());
    for &name in names.iter().take(rows) {
        let [a, b] = cells([a.get(name), b.get(name)], kind != Kind::Result);
        if a.chars().count().max(b.chars().count()) <= CELL_CHARS {
            short.push([name.clone(), a, b]);
            continue;
        }
        lines.push(format!("{title} {name}"));
        for (side, value) in SIDES.iter().zip([a, b]) {
            let more = if value.chars().count() > chars {
                "…"
            } else {
                ""
            };
            let value = String::from_iter(value.chars().take(chars));
            lines.push(format!("  {side}: {value}{more}"));
        }
    }
    if !short.is_empty() {
        let mut table = show::table(&[&title.to_uppercase(), SIDES[0], SIDES[1]]);
        table.add_rows(short);
        lines.insert(0, table.to_string());
    }
    if names.len() > rows {
        let more = names.len() - rows;
        lines.push(format!("{more} more {title}s differ; --verbose shows them"));
    }
    lines.join("\n")
}

/// Rounds two values unless they must be `exact`, or unless this would hide that they differ.
fn cells(pair: [Option<&Value>; 2], exact: bool) -> [String; 2] {
    let plain =
        |exact| pair.map(|it| it.map_or_else(|| "-".to_owned(), |it| values::text(it, exact)));
    let tells_apart = |texts: &[String; 2]| texts[0] != texts[1] || pair[0] == pair[1];
    let mut forms = [plain(exact), plain(true)].into_iter();
    forms.find(tells_apart).unwrap_or_else(|| {
        pair.map(
            |value| match value.map(|it| (it, ArtifactRef::from_value(it))) {
                Some((it, Some(file))) => format!("{} {:.15}", values::text(it, true), file.digest),
                Some((it, None)) => it.to_string(),
                None => String::new(),
            },
        )
    })
}
