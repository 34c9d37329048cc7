//! Finds the variables that the text of a shell can read. A shell copies all of them at its start, so no call shows that.
//!
//! A plain text reads a variable only where it has its name. Each construct that can compute a name or list the
//! variables makes a text not plain, even in a string: <https://www.gnu.org/software/bash/manual/bash.html>.

/// Arithmetic reads names without `$`, also from values. So do the index of an array, and the prompt of a trace.
const CALCULATIONS: [&[u8]; 5] = [b"((", b"$[", b"]=", b"]+=", b"PS4"];
/// These run or resolve computed texts.
const COMMANDS: &str = "alias compgen declare enable eval let mapfile readarray trap typeset";
/// Without a name, these list variables. Their options can create references.
const DECLARATIONS: &str = "export local readonly";
/// In `[[ … ]]`, these calculate.
const COMPARISONS: &str = "-eq -ge -gt -le -lt -ne";

/// `list` has words with spaces between them.
pub(super) fn is_among(word: &[u8], list: &str) -> bool {
    list.split(' ').any(|it| it.as_bytes() == word)
}

fn is_of_name(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || *byte == b'_'
}

fn split_name(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(text.iter().take_while(|it| is_of_name(it)).count())
}

/// Skips an index that needs no calculation.
fn after_index(text: &[u8]) -> &[u8] {
    match text {
        [b'[', b'0'..=b'9' | b'@' | b'*', b']', after @ ..] => after,
        _ => text,
    }
}

/// Returns the arguments in `/proc/PID/cmdline`, without the name of the program.
fn arguments(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let line = line.strip_suffix(b"\0").unwrap_or(line);
    line.split(|it| *it == 0).skip(1)
}

/// Returns whether `env` only passes the variables on, as in `#!/usr/bin/env bash`.
pub(super) fn env_starts_program(line: &[u8]) -> bool {
    let first = arguments(line).find(|it| it.starts_with(b"-") || !it.contains(&b'='));
    first.is_some_and(|it| !it.starts_with(b"-"))
}

/// Returns whether a shell has a text or a file to run. Otherwise it runs its input.
pub(super) fn is_given_commands(line: &[u8]) -> bool {
    let mut all = arguments(line);
    while let Some(word) = all.next() {
        let [b'-' | b'+', letters @ ..] = word else {
            return true;
        };
        if word != b"--" && letters.iter().any(|it| b"-is".contains(it)) {
            return false;
        }
        for _ in letters.iter().filter(|it| it.eq_ignore_ascii_case(&b'o')) {
            all.next();
        }
    }
    false
}

/// Passes on each name, and returns whether the text is plain. It overwrites the text.
pub(super) fn find_variables(text: &mut [u8], mut found: impl FnMut(&[u8])) -> bool {
    // A backslash joins a word with the next line. Between words, the line break stays, because it may end a comment.
    let text = without(text, |rest| match rest {
        [b' ', b'\\', b'\n', ..] | [b'\\', b'\n', ..] => 2,
        _ => 0,
    });
    if !(0..text.len()).all(|at| is_plain_at(text, at, &mut found)) {
        return false;
    }
    let text = without(text, |rest| {
        matches!(rest, [b'"' | b'\'' | b'\\', ..]).into()
    });
    let has = |part: &[u8]| text.windows(part.len()).any(|it| it == part);
    let (has_test, has_bash_test) = (has(b"[ ") || has(b"test"), has(b"[["));
    let lines = text.split(|it| b"\0\n".contains(it));
    let lines = lines.filter(|it| !it.trim_ascii_start().starts_with(b"#"));
    let mut commands = lines.flat_map(|line| line.split(|it| b";&|()<>`#".contains(it)));
    commands.all(|it| is_plain_command(it, has_test, has_bash_test))
}

/// Removes as many bytes at each place as `skip` returns.
fn without(text: &mut [u8], skip: impl Fn(&[u8]) -> usize) -> &mut [u8] {
    let (mut from, mut to) = (0, 0);
    while from < text.len() {
        let skipped = skip(&text[from..]);
        if skipped == 0 {
            text[to] = text[from];
            to += 1;
        }
        from += skipped.max(1);
    }
    &mut text[..to]
}

fn is_plain_at(text: &[u8], at: usize, found: &mut impl FnMut(&[u8])) -> bool {
    let (before, rest) = text.split_at(at);
    let name_before = || before.rsplit(|it| !is_of_name(it)).next();
    let (name, is_plain) = match rest {
        _ if CALCULATIONS.iter().any(|it| rest.starts_with(it)) => return false,
        [b'[', ..] => return !before.last().is_some_and(is_of_name) || after_index(rest) != rest,
        [b'+', b'=', ..] => (name_before().unwrap_or_default(), true),
        [b'$', b'{', inside @ ..] => {
            let (name, after) = split_name(inside.strip_prefix(b"#").unwrap_or(inside));
            let after = match (name, after) {
                ([], [b'@' | b'*', after @ ..]) => after,
                _ => after_index(after),
            };
            // Others compute a name, an index or an offset.
            let is_plain = match after {
                [b':', next, ..] => b"-=?+".contains(next),
                _ => after.first().is_some_and(|it| b"}-=?+#%/^,".contains(it)),
            };
            (name, is_plain)
        }
        [b'$', after @ ..] => {
            // Bash expands `$A{B,C}` to `$AB $AC`.
            let (name, after) = split_name(after);
            (name, !after.starts_with(b"{"))
        }
        _ => return true,
    };
    if name.first().is_some_and(|it| !it.is_ascii_digit()) {
        found(name);
    }
    is_plain
}

fn is_plain_command(command: &[u8], has_test: bool, has_bash_test: bool) -> bool {
    let words = command.split(u8::is_ascii_whitespace);
    let words = words.filter(|it| !it.is_empty());
    let nexts = words.clone().skip(1).chain([&b""[..]]);
    let previous = [&b""[..]].into_iter().chain(words.clone());
    words.zip(nexts).zip(previous).all(|((word, next), last)| {
        // A value can be empty, and a number can begin a redirection.
        let has_no_name = next
            .first()
            .is_none_or(|it| *it == b'$' || it.is_ascii_digit());
        let is_of_tool = last.first().is_some_and(is_of_name) && last != b"test";
        let (word, is_value) = value_in(word).map_or((word, false), |it| (it, true));
        match word {
            b"set" => !has_no_name && !is_value,
            // `[ -v NAME ]`, unlike `grep -v`.
            b"-v" => !has_test || (is_of_tool && !is_value),
            _ if is_among(word, DECLARATIONS) => {
                !has_no_name && !is_value && !next.starts_with(b"-")
            }
            _ => !is_among(word, COMMANDS) && !(has_bash_test && is_among(word, COMPARISONS)),
        }
    })
}

/// Returns the end of `run=eval` or `${run:-eval}`, which can become a command.
fn value_in(word: &[u8]) -> Option<&[u8]> {
    let (word, signs) = match word.strip_suffix(b"}") {
        Some(inside) => (inside, &b"=-+"[..]),
        None => (word, &b"="[..]),
    };
    Some(&word[word.iter().rposition(|it| signs.contains(it))? + 1..])
}
