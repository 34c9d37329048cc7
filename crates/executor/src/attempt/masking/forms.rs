//! The texts that reveal a secret.

use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, STANDARD_NO_PAD, URL_SAFE_NO_PAD};

/// Shorter lines and passwords in a value are not hidden on their own: they occur in other texts too.
pub(super) const MIN_CHARS: usize = 6;
/// The endings of the names of settings that have a password.
const NAMES: [&str; 6] = ["password", "passwd", "pass", "pwd", "secret", "token"];

/// Returns the value and its lines, also as errors, CSV and forms of the web show them, and its base64 forms.
pub(super) fn forms(value: &str) -> impl Iterator<Item = Vec<u8>> {
    let value = value.trim();
    let lines = value.lines().map(str::trim).filter(|it| is_long(it));
    let texts = lines
        .chain([value])
        .flat_map(|it| [it.to_owned(), as_path(it), it.replace(' ', "+")]);
    let plain = texts.flat_map(|it| {
        [
            in_repr(&it),
            in_bytes(&it),
            it.replace('"', "\"\""),
            in_json(&it),
            in_ascii(&in_json(&it)),
            it,
        ]
    });
    let plain = plain.map(String::into_bytes);
    let encoded = (0..3).flat_map(move |before| {
        [STANDARD_NO_PAD, URL_SAFE_NO_PAD].map(|alphabet| in_base64(&alphabet, value, before))
    });
    plain.chain(encoded).filter(|form| !form.is_empty())
}

fn is_long(text: &str) -> bool {
    text.trim().chars().count() >= MIN_CHARS
}

/// Returns the passwords in an address, a connection string or a file of settings, also without their escapes.
pub(super) fn passwords(value: &str) -> Vec<String> {
    let in_addresses = value
        .split(|it: char| it.is_whitespace() || it == '"')
        .flat_map(|it| after_user(it, value));
    let mut found = Vec::new();
    for password in in_addresses.chain(after_names(value)) {
        let decoded = super::percent::Decoded::new(password.as_bytes());
        let decoded = decoded.map(|it| String::from_utf8_lossy(it.text()).into_owned());
        let in_json = serde_json::from_str::<String>(&format!("\"{password}\"")).ok();
        found.extend(
            [password.to_owned()]
                .into_iter()
                .chain(decoded)
                .chain(in_json),
        );
    }
    found.retain(|it| is_long(it) && it != value.trim());
    found
}

/// Reads `scheme://user:PASSWORD@host` and a `value` like `user:PASSWORD`. The password or the path may have another `@`.
fn after_user<'v>(word: &'v str, value: &str) -> Vec<&'v str> {
    let address = word.split_once("://").map(|it| it.1);
    let Some((_, rest)) = address.unwrap_or(word).split_once(':') else {
        return Vec::new();
    };
    match (rest.split_once('@'), rest.rsplit_once('@')) {
        (Some(first), Some(last)) => vec![first.0, last.0],
        _ if address.is_some() || word != value.trim() => Vec::new(),
        _ => vec![rest],
    }
}

/// Reads `password=PASSWORD` and `"password": "PASSWORD"`. Each syntax ends the password at other characters.
fn after_names(value: &str) -> Vec<&str> {
    let (lower, mut found) = (value.to_ascii_lowercase(), Vec::new());
    for (at, name) in NAMES.iter().flat_map(|it| lower.match_indices(it)) {
        let rest = value[at + name.len()..].trim_start_matches(['"', '\'', ' ']);
        let Some(rest) = rest.strip_prefix(['=', ':']) else {
            continue;
        };
        let rest = rest.lines().next().unwrap_or_default().trim_start();
        let (rest, ends) = match rest.chars().next() {
            Some('"') => (&rest[1..], "\""),
            Some('\'') => (&rest[1..], "'"),
            Some('{') => (&rest[1..], "}"),
            _ => (rest, "&;, \""),
        };
        found.extend(ends.chars().map(|end| {
            let mut ends = rest.match_indices(end).map(|it| it.0);
            let end = ends.find(|it| !rest[..*it].ends_with('\\'));
            &rest[..end.unwrap_or(rest.len())]
        }));
    }
    found
}

/// Returns a text as Python's `pathlib` writes it, without a leading `/`. A text with little else stays as it is.
fn as_path(text: &str) -> String {
    let parts = Vec::from_iter(text.split('/').filter(|it| !["", "."].contains(it)));
    let path = Some(parts.join("/")).filter(|it| is_long(it));
    path.unwrap_or_else(|| text.to_owned())
}

/// Returns a text as Python's `repr` writes it, without the quotes around it. An `OSError` shows its path in this way.
fn in_repr(text: &str) -> String {
    let escaped = text.replace('\\', r"\\").replace('\t', r"\t");
    let escaped = escaped.replace('\n', r"\n").replace('\r', r"\r");
    match text.contains('"') {
        true => escaped.replace('\'', r"\'"),
        false => escaped,
    }
}

/// Returns the same for the `bytes` of a text, which have an escape for each byte outside of ASCII.
fn in_bytes(text: &str) -> String {
    let escape = |byte: u8| match byte.is_ascii() {
        true => char::from(byte).to_string(),
        false => format!("\\x{byte:02x}"),
    };
    in_repr(text).bytes().map(escape).collect()
}

/// Returns a text as a string of JSON, without the quotes around it.
fn in_json(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

/// Returns JSON as Python writes it by default, with an escape for each character outside of ASCII.
fn in_ascii(json: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    match json.is_ascii() {
        true => json.to_owned(),
        false => json.encode_utf16().map(escape).collect(),
    }
}

/// Returns the characters that the value has in a base64 text, if `before` other bytes precede it in
/// its group of three.
fn in_base64(alphabet: &GeneralPurpose, value: &str, before: usize) -> Vec<u8> {
    let bytes = [&[0; 2][..before], value.as_bytes()].concat();
    let text = alphabet.encode(&bytes).into_bytes();
    // A character has six bits. The first and the last one may also contain bits of other bytes.
    let own = (8 * before).div_ceil(6)..8 * bytes.len() / 6;
    text.get(own).unwrap_or_default().to_vec()
}
