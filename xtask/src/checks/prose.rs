//! Plain language, measured. Some habits make English hard to follow: people words for software,
//! speech verbs for messages, clauses in place of nouns. Their rates in good projects are known, and ours
//! must stay below these limits. CONTRIBUTING.md has the rules with examples.

use std::sync::LazyLock;

use regex::Regex;

use super::Source;

/// Lines listed when a limit is missed.
const LISTED: usize = 12;

/// A habit to keep rare.
struct Habit {
    name: &'static str,
    /// Most hits in 1,000 words.
    limit: f64,
    pattern: Regex,
    /// A hit does not count if the text goes on like this.
    except: &'static [&'static str],
}

static HABITS: LazyLock<Vec<Habit>> = LazyLock::new(|| {
    let habit = |name, limit, pattern, except| Habit {
        name,
        limit,
        pattern: Regex::new(pattern).expect("a valid pattern"),
        except,
    };
    vec![
        habit(
            "people words for software",
            1.2,
            r"(?i)\b(who|whom|whose|whoever|nobody|somebody|everybody|anybody)\b",
            &[],
        ),
        habit(
            "speech verbs for software",
            1.0,
            r"(?i)\b(says?|said|tells?|told|hears?|heard|speaks?|spoken|talks?)\b",
            &[],
        ),
        habit(
            "a clause with 'what' in place of a noun",
            0.6,
            r"(?i)(?:^|[.;:,(]\s+|\b(?:of|for|by|to|from|with|and|than|beside|beyond) )what ",
            &["if", "happens when"],
        ),
        habit(
            "negation of the noun instead of the verb",
            0.5,
            r"(?i)\b(is|are) no ",
            &["longer", "more than"],
        ),
        habit(
            "bare amounts",
            0.1,
            r"(?i)\b(after|than|for|by|only|but|at) so (long|many|much|often|soon|few|late)\b",
            &[],
        ),
        habit(
            "archaic words",
            0.05,
            r"(?i)\b(nought|for want of|for ever|in vain|befell|befallen|thereupon|hither|of late)\b",
            &[],
        ),
    ]
});

impl Habit {
    fn hits(&self, text: &str) -> usize {
        let counts = |end: usize| !self.except.iter().any(|it| text[end..].starts_with(it));
        let hits = self.pattern.find_iter(text);
        hits.filter(|hit| counts(hit.end())).count()
    }
}

pub(super) fn check(sources: &[Source]) -> Vec<String> {
    let lines: Vec<Line> = sources.iter().flat_map(prose).collect();
    let words: usize = lines
        .iter()
        .map(|line| line.text.split_whitespace().count())
        .sum();
    let mut findings = Vec::new();
    for habit in HABITS.iter() {
        let mut hits: Vec<(usize, &Line)> = lines
            .iter()
            .map(|line| (habit.hits(&line.text), line))
            .filter(|(hits, _)| *hits > 0)
            .collect();
        let total: usize = hits.iter().map(|(hits, _)| hits).sum();
        #[expect(clippy::cast_precision_loss, reason = "both numbers are small")]
        let rate = 1000.0 * total as f64 / words.max(1) as f64;
        if rate <= habit.limit {
            continue;
        }
        findings.push(format!(
            "{}: {rate:.2} in 1,000 words, at most {} allowed; for example:",
            habit.name, habit.limit
        ));
        hits.sort_by_key(|(hits, _)| std::cmp::Reverse(*hits));
        findings.extend(hits.iter().take(LISTED).map(|(_, line)| {
            let text: String = line.text.trim().chars().take(120).collect();
            format!("  {}:{}: {text}", line.path, line.number)
        }));
    }
    findings
}

struct Line<'a> {
    path: &'a str,
    number: usize,
    text: String,
}

/// Returns all of a Markdown file, and the comments and longer strings of code. Names in backticks and
/// addresses become an `X`; blocks of code are left out.
fn prose(source: &Source) -> Vec<Line<'_>> {
    static STRING: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#""(?:[^"\\]|\\.){12,}""#).expect("a valid pattern"));
    static QUOTED: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"`[^`]*`|https?://\S+").expect("a valid pattern"));

    let markdown = source.path.ends_with(".md");
    let mut lines = Vec::new();
    let mut fenced = false;
    for (index, line) in source.text.lines().enumerate() {
        let start = line.trim_start();
        if ["```", "/// ```", "//! ```"]
            .iter()
            .any(|it| start.starts_with(it))
        {
            fenced = !fenced;
            continue;
        }
        if fenced {
            continue;
        }
        let attribute = start.starts_with("#[") || start.starts_with("#!");
        let comment = ["//!", "///", "//", "#"]
            .into_iter()
            .find_map(|it| start.strip_prefix(it));
        let texts: Vec<&str> = if markdown {
            vec![line]
        } else if let Some(comment) = comment.filter(|_| !attribute) {
            vec![comment.strip_prefix(char::is_whitespace).unwrap_or(comment)]
        } else {
            // Capture groups would need a much slower engine.
            STRING
                .find_iter(line)
                .map(|it| &line[it.start() + 1..it.end() - 1])
                .filter(|text| text.matches(' ').count() >= 3)
                .collect()
        };
        lines.extend(texts.into_iter().map(|text| Line {
            path: &source.path,
            number: index + 1,
            text: QUOTED.replace_all(text, "X").into_owned(),
        }));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn habits_are_found_in_comments_and_messages_only() {
        let text = "// Nobody hears it.\nlet who = 1;\nlet x = \"the broker is told about it\";\n";
        let found = check(&[source("a.rs", text)]).join("\n");
        assert!(found.contains("a.rs:1: Nobody hears it."), "{found}");
        assert!(found.contains("a.rs:3: the broker is told"), "{found}");
        assert!(!found.contains("a.rs:2"), "{found}");
    }

    #[test]
    fn plain_text_passes() {
        let text = "The broker is no longer connected. `who` is a name.\n\n```\nnobody\n```\n";
        assert_eq!(check(&[source("a.md", text)]), [""; 0]);
    }
}
