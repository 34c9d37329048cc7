//! The outputs of a step. A step appends lines `name=<json>` to the file `MESON_OUTPUT`. If a name occurs several
//! times, its last line is used.

use std::collections::BTreeMap;
use std::path::PathBuf;

use meson_protocol::task::{MAX_OUTPUT_BYTES, MAX_OUTPUTS_BYTES};
use serde_json::Value;

use crate::attempt::render::FILE_KEY;
use crate::failure::TaskFailure;

/// The limit for the file, in bytes. It is much larger than the limits of outputs, because replaced lines do not
/// count there.
pub const MAX_FILE_BYTES: u64 = 64 << 20;

/// Beside [`FILE_KEY`], the outline of a [long value](meson_core::expression::long).
pub const OUTLINE_KEY: &str = "$outline";

/// Coordinators read JSON of up to 127 levels, and their records and answers need some of these.
const MAX_DEPTH: usize = 110;

/// The limit for warnings about ignored lines. Further lines are counted: some steps write their log to the file.
const MAX_WARNINGS: usize = 20;

/// The outputs of an attempt. Files in them are not uploaded yet.
#[derive(Debug, Default, PartialEq)]
pub struct Outputs {
    /// The declared outputs by name.
    pub values: BTreeMap<String, Value>,
    /// Messages about ignored lines, for the log of the step.
    pub warnings: Vec<String>,
}

/// Messages about ignored lines.
#[derive(Debug, Default)]
struct Ignored {
    messages: Vec<String>,
    /// The number of lines without a message.
    others: usize,
}

impl Ignored {
    fn add(&mut self, message: impl FnOnce() -> String) {
        if self.messages.len() < MAX_WARNINGS {
            self.messages.push(message());
        } else {
            self.others += 1;
        }
    }

    fn into_warnings(self) -> Vec<String> {
        let mut warnings = self.messages;
        if self.others > 0 {
            let others = self.others;
            warnings.push(format!("ignored {others} more lines of MESON_OUTPUT"));
        }
        warnings
    }
}

/// Reads the content of the file. `declared` are the names of the outputs, which must all exist. `produced` are the
/// names of the artifacts, which the step must write to other files.
///
/// # Errors
/// An output exceeds its limit, is missing, or is not valid JSON.
pub fn parse(
    content: &[u8],
    declared: &[String],
    produced: &[String],
) -> Result<Outputs, TaskFailure> {
    let mut lines: BTreeMap<&str, &str> = BTreeMap::new();
    let mut outputs = Outputs::default();
    let mut ignored = Ignored::default();
    let text = String::from_utf8_lossy(content);
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim().is_empty() {
            continue;
        }
        match line.split_once('=') {
            Some((name, value)) => {
                let name = name.trim();
                if declared.iter().any(|d| d == name) {
                    lines.insert(name, value);
                } else if produced.iter().any(|p| p == name) {
                    ignored.add(|| format!(
                        "ignored line {number} of MESON_OUTPUT: {name} is an artifact; write it to the path in $MESON_ARTIFACT_{}",
                        crate::environment::variable(name)
                    ));
                } else {
                    ignored.add(|| format!(
                        "ignored line {number} of MESON_OUTPUT: the step does not declare an output {:?}",
                        shortened(name)
                    ));
                }
            }
            None => ignored.add(|| {
                format!(
                    "ignored line {number} of MESON_OUTPUT: {:?} does not have the form name=<json>",
                    shortened(line)
                )
            }),
        }
    }
    outputs.warnings = ignored.into_warnings();
    let mut total = 0;
    let mut invalid = BTreeMap::new();
    for (name, text) in lines {
        if text.len() > MAX_OUTPUT_BYTES {
            return Err(TaskFailure::permanent(format!(
                "cannot store output {name}: it has {} bytes, and the limit is {MAX_OUTPUT_BYTES}; write it to a \
                 file, and set the output to {{\"{FILE_KEY}\": \"path\"}}",
                text.len()
            )));
        }
        total += text.len();
        match serde_json::from_str(text) {
            Ok(value) if depth(&value) > MAX_DEPTH => {
                return Err(too_deep(name));
            }
            Ok(value) => {
                outputs.values.insert(name.to_owned(), value);
            }
            Err(error) if error.to_string().starts_with("recursion limit") => {
                return Err(too_deep(name));
            }
            Err(error) => {
                let problem = format!("its value {:?} is not JSON ({error})", shortened(text));
                outputs
                    .warnings
                    .push(format!("ignored output {name}: {problem}"));
                invalid.insert(name.to_owned(), problem);
            }
        }
    }
    if total > MAX_OUTPUTS_BYTES {
        return Err(TaskFailure::permanent(format!(
            "cannot store the outputs: they have {total} bytes together, and the limit is {MAX_OUTPUTS_BYTES}; write \
             the large ones to files, and set these outputs to {{\"{FILE_KEY}\": \"path\"}}"
        )));
    }
    let missing: Vec<&str> = declared
        .iter()
        .filter(|name| !outputs.values.contains_key(*name))
        .map(String::as_str)
        .collect();
    if let Some(first) = missing.first() {
        let names = missing.join(", ");
        let problem = invalid
            .get(*first)
            .map_or_else(|| "the step did not write it".to_owned(), String::clone);
        return Err(TaskFailure::bad_result(format!(
            "missing output {names}: {problem}; append a line {first}=<json> to the file $MESON_OUTPUT"
        )));
    }
    Ok(outputs)
}

fn depth(value: &Value) -> usize {
    let items = value.as_array().into_iter().flatten();
    let parts = items.chain(value.as_object().into_iter().flat_map(|it| it.values()));
    parts.map(|it| 1 + depth(it)).max().unwrap_or(0)
}

fn too_deep(name: &str) -> TaskFailure {
    TaskFailure::permanent(format!(
        "cannot store output {name}: it is more than {MAX_DEPTH} levels deep; write it to a file, and set the output to \
         {{\"{FILE_KEY}\": \"path\"}}"
    ))
}

/// Returns the path of an output that is a file.
pub fn as_file(value: &Value) -> Option<PathBuf> {
    let keys = 1 + usize::from(value.get(OUTLINE_KEY).is_some());
    let fields = value.as_object().filter(|fields| fields.len() == keys)?;
    fields.get(FILE_KEY)?.as_str().map(PathBuf::from)
}

fn shortened(text: &str) -> String {
    let mut text = text.to_owned();
    crate::failure::truncate(&mut text, 80);
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|n| (*n).to_owned()).collect()
    }

    #[test]
    fn the_last_line_of_a_name_is_used() {
        let outputs = parse(
            b"rmse=1.5\nwinner=\"a\"\nrmse=0.9\n",
            &names(&["rmse", "winner"]),
            &[],
        )
        .unwrap();
        assert_eq!(
            outputs.values,
            [("rmse".into(), json!(0.9)), ("winner".into(), json!("a"))].into()
        );
        assert!(outputs.warnings.is_empty());
    }

    #[test]
    fn undeclared_and_invalid_lines_cause_warnings() {
        let outputs = parse(
            b"extra=1\nnoise\n\nmodel=2\nok=true",
            &names(&["ok"]),
            &names(&["model"]),
        )
        .unwrap();
        assert_eq!(outputs.values.len(), 1);
        assert_eq!(outputs.warnings.len(), 3);
        assert!(outputs.warnings[2].contains("MESON_ARTIFACT_MODEL"));
    }

    #[test]
    fn the_number_of_warnings_is_limited() {
        let log = "epoch 7, loss 0.1\n".repeat(100_000) + "ok=true\n";
        let outputs = parse(log.as_bytes(), &names(&["ok"]), &[]).unwrap();
        assert_eq!(outputs.values["ok"], json!(true));
        assert_eq!(outputs.warnings.len(), MAX_WARNINGS + 1);
        assert!(outputs.warnings[MAX_WARNINGS].contains("99980 more lines"));
    }

    #[test]
    fn a_missing_output_is_named_with_the_line_to_write() {
        let error = parse(b"", &names(&["users"]), &[]).unwrap_err().0;
        assert!(error.message.contains("users=<json>"), "{}", error.message);
        let error = parse(b"users=oops", &names(&["users"]), &[]).unwrap_err().0;
        assert!(error.message.contains("not JSON"), "{}", error.message);
    }

    #[test]
    fn outputs_above_the_limits_are_not_retried() {
        let line = format!("big=\"{}\"", "x".repeat(MAX_OUTPUT_BYTES));
        let error = parse(line.as_bytes(), &names(&["big"]), &[]).unwrap_err().0;
        assert!(
            error.message.contains("65536") && !error.retryable,
            "{}",
            error.message
        );
        let many: Vec<String> = (0..5).map(|i| format!("o{i}")).collect();
        let content: String = many
            .iter()
            .map(|n| format!("{n}=\"{}\"\n", "x".repeat(60_000)))
            .collect();
        let error = parse(content.as_bytes(), &many, &[]).unwrap_err().0;
        assert!(error.message.contains("262144"), "{}", error.message);
        // A replaced line does not count.
        let replaced = format!("{line}\nbig=1");
        assert!(parse(replaced.as_bytes(), &names(&["big"]), &[]).is_ok());
    }

    #[test]
    fn only_an_object_with_one_file_key_is_a_file() {
        assert_eq!(as_file(&json!({"$file": "a/b"})), Some("a/b".into()));
        assert_eq!(as_file(&json!({"$file": "a", "x": 1})), None);
        assert_eq!(as_file(&json!("a")), None);
    }
}
