//! Memory and processor time of steps, as short text.

use meson_core::run::view::{Distribution, StepView};
use meson_core::sizing::Usage;

/// Returns the peak memory and processor time of a step, like `300 MiB 2.5s cpu`.
pub(crate) fn of_step(step: &StepView) -> String {
    let Some(usage) = &step.usage else {
        return String::new();
    };
    let spread = |spread: &Distribution, show: fn(u64) -> String| {
        // The step may have many iterations: shows the median and the maximum.
        let (median, max) = (show(spread.median), show(spread.max));
        if median == max {
            max
        } else {
            format!("{median}..{max}")
        }
    };
    let gpu = usage.gpu_busy_percent.zip(usage.gpu_peak_bytes);
    let gpu = gpu.map(|(busy, bytes)| of_gpu(&spread(&busy, percent), &spread(&bytes, mebibytes)));
    format!(
        "{} {} cpu{}",
        spread(&usage.peak_rss_bytes, mebibytes),
        spread(&usage.cpu_ms, seconds),
        gpu.unwrap_or_default()
    )
}

/// Returns the same as [`of_step`] for one attempt.
pub(crate) fn of_attempt(usage: &Usage) -> String {
    let gpu = usage
        .gpu
        .map(|it| of_gpu(&percent(it.busy_percent), &mebibytes(it.peak_bytes)));
    format!(
        "{} {} cpu{}",
        mebibytes(usage.peak_rss_bytes),
        seconds(usage.cpu_ms),
        gpu.unwrap_or_default()
    )
}

fn of_gpu(busy: &str, memory: &str) -> String {
    format!(", {memory} {busy} gpu")
}

fn percent(number: u64) -> String {
    format!("{number}%")
}

/// Writes the unit in full: next to a time, `4m` would read as four minutes.
fn mebibytes(bytes: u64) -> String {
    match bytes.div_ceil(1 << 20) {
        mib if mib >= 10 << 10 => format!("{:.1} GiB", mib as f64 / 1024.0),
        mib => format!("{mib} MiB"),
    }
}

pub(crate) fn seconds(millis: u64) -> String {
    match millis {
        0..10_000 => format!("{:.1}s", millis as f64 / 1000.0),
        10_000..600_000 => format!("{}s", millis / 1000),
        _ => format!("{}min", millis / 60_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_shown_as_memory_and_processor_time() {
        let used = |mib: u64, cpu_ms| {
            of_attempt(&Usage {
                peak_rss_bytes: mib << 20,
                cpu_ms,
                ..Usage::default()
            })
        };
        assert_eq!(used(4, 0), "4 MiB 0.0s cpu");
        assert_eq!(used(20 << 10, 720_000), "20.0 GiB 12min cpu");
    }
}
