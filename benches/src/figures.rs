//! Collects figures and shows them with the goals of the design.

use std::fmt;
use std::time::{Duration, Instant};

use comfy_table::presets::UTF8_HORIZONTAL_ONLY;
use meson_benches::table;

/// The figures of a part. The console shows their goals, and the result file does not.
pub(crate) struct Table {
    console: comfy_table::Table,
    /// Work, engine and figure.
    compared: Vec<[String; 3]>,
    others: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new() -> Self {
        Self {
            console: console_table(&["figure", "measured", "goal"]),
            compared: Vec::new(),
            others: Vec::new(),
        }
    }

    /// Adds a line and prints it at once, to show progress.
    pub(crate) fn add(
        &mut self,
        figure: impl fmt::Display,
        measured: impl fmt::Display,
        goal: &str,
    ) {
        let (figure, measured) = (figure.to_string(), measured.to_string());
        self.show(&figure, &measured, goal);
        self.others.push(vec![figure, measured]);
    }

    /// Does the same for work that all engines of the part must run.
    pub(crate) fn compare(&mut self, work: &str, engine: &str, measured: &str, goal: &str) {
        self.show(&format!("{work}: {engine}"), measured, goal);
        self.compared
            .push([work, engine, measured].map(str::to_owned));
    }

    fn show(&mut self, figure: &str, measured: &str, goal: &str) {
        println!("{figure}: {measured}");
        self.console.add_row([figure, measured, goal]);
    }

    /// Prints all figures, and returns them for the result file.
    pub(crate) fn finish(self) -> anyhow::Result<Vec<table::Table>> {
        println!("{}", self.console);
        let others = table::Table {
            compares: false,
            columns: vec!["figure".to_owned(), "measured".to_owned()],
            rows: self.others,
        };
        let mut tables = vec![table::Table::comparison(&self.compared)?, others];
        tables.retain(|it| !it.rows.is_empty());
        anyhow::ensure!(!tables.is_empty(), "the part has reported no figure");
        Ok(tables)
    }
}

pub(crate) fn console_table(header: &[&str]) -> comfy_table::Table {
    let mut table = comfy_table::Table::new();
    table
        .load_style(UTF8_HORIZONTAL_ONLY)
        .set_header(header.to_vec());
    table
}

/// Returns how long `work` takes.
#[expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]
pub(crate) fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let start = Instant::now();
    let result = work();
    (result, start.elapsed())
}

/// Returns a quantile. 0.5 is the median.
pub(crate) fn quantile(values: &mut [Duration], share: f64) -> Duration {
    values.sort_unstable();
    let index = (share * (values.len().saturating_sub(1)) as f64).round() as usize;
    values.get(index).copied().unwrap_or_default()
}

/// Formats milliseconds with a useful number of digits.
pub(crate) fn ms(duration: Duration) -> String {
    format!("{:.3} ms", duration.as_secs_f64() * 1000.0)
}
