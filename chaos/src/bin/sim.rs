//! `sim --seeds N`: simulates clusters with random faults. See `README.md`.

use std::{
    cell::Cell,
    collections::BTreeMap,
    fmt,
    io::{BufRead, IsTerminal},
    process::{Command, ExitCode, Stdio},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use anyhow::{Context, Result};
use clap::Parser;
use comfy_table::{Table, presets::UTF8_HORIZONTAL_ONLY};
use meson_chaos::sim::{Report, Subject, now, prepare, simulate};
use rustix::process::{Resource, Rlimit, setrlimit};
use tokio::time::Instant;
use tracing_subscriber::{EnvFilter, fmt::format::Writer, fmt::time::FormatTime};

/// Simulations of tasks take milliseconds, so a process runs many of them.
const TASKS_AT_ONCE: u64 = 200;
/// Limits of a process that simulates. Only an endless loop reaches them.
const MAX_SECONDS: u64 = 1_800;
const MAX_BYTES: u64 = 4 << 30;
/// Each of 50 coordinators reserves stacks and buffers, of which it uses little.
const MAX_BYTES_OF_SCALE: u64 = 16 << 30;
/// The stack of the thread that simulates.
const STACK: usize = 64 << 20;

/// Simulates clusters with random faults, and checks the promises of the design
#[derive(Parser)]
struct Arguments {
    /// Simulate one seed, and print all events
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Simulate this many seeds, several at the same time
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first of these seeds; chosen at random by default
    #[arg(long)]
    first: Option<u64>,
    /// The simulated part: a name from --list; all of them by default
    #[arg(long, value_parser = subject)]
    subject: Option<Subject>,
    /// Print the log of the coordinators, with the simulated time; MESON_LOG selects its parts
    #[arg(long, requires = "seed", conflicts_with = "seeds")]
    trace: bool,
    /// Print the names of all simulated parts
    #[arg(long)]
    list: bool,
    /// Stop at the first violation
    #[arg(long)]
    until_violation: bool,
    /// Number of processes
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Print reports as JSON. Used by the program itself
    #[arg(long, hide = true)]
    reports: Option<u64>,
}

fn subject(name: &str) -> Result<Subject, String> {
    let known = Subject::ALL
        .into_iter()
        .find(|subject| subject.name() == name);
    known.ok_or_else(|| {
        format!(
            "choose one of {}",
            Subject::ALL.map(Subject::name).join(", ")
        )
    })
}

thread_local! {
    static RANDOM: Cell<u64> = const { Cell::new(0) };
}

/// Replaces the system's source of random numbers. Hash maps, tokio and openraft get their seeds from it.
#[unsafe(no_mangle)]
#[expect(
    unsafe_code,
    reason = "the standard library looks for a C function with this name"
)]
unsafe extern "C" fn getrandom(buffer: *mut u8, bytes: usize, _: u32) -> isize {
    for at in 0..bytes {
        let next = RANDOM
            .get()
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        RANDOM.set(next);
        // SAFETY: the caller provides this many bytes.
        unsafe { buffer.add(at).write((next >> 56) as u8) };
    }
    bytes.cast_signed()
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    if arguments.list {
        println!("{}", Subject::ALL.map(Subject::name).join("\n"));
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.seed.is_some() {
        let bytes = match arguments.subject {
            Some(Subject::Scale) | None => MAX_BYTES_OF_SCALE,
            Some(_) => MAX_BYTES,
        };
        for (resource, limit) in [(Resource::Cpu, MAX_SECONDS), (Resource::Data, bytes)] {
            let (current, maximum) = (Some(limit), Some(limit));
            // Fails only if a lower limit exists.
            let _ = setrlimit(resource, Rlimit { current, maximum });
        }
    }
    if let Some(count) = arguments.reports {
        let seed = arguments.seed.context("--reports needs --seed")?;
        let subject = arguments.subject.context("--reports needs --subject")?;
        for seed in seed..seed + count {
            println!("{}", serde_json::to_string(&alone(subject, seed)?)?);
        }
        return Ok(ExitCode::SUCCESS);
    }
    let subjects = match arguments.subject {
        Some(subject) => vec![subject],
        None => Subject::ALL.to_vec(),
    };
    if let Some(seed) = arguments.seed {
        return one(&subjects, seed, arguments.trace);
    }
    let mut failed = false;
    let mut faults = BTreeMap::new();
    let mut table = Table::new();
    table.load_style(UTF8_HORIZONTAL_ONLY);
    table.set_header([
        "simulated",
        "seeds",
        "violations",
        "simulated time",
        "seeds per hour",
    ]);
    for subject in subjects {
        let first = arguments.first.unwrap_or_else(fresh_seed);
        let total = many(subject, first, &arguments, &mut faults)?;
        failed |= total.failed > 0;
        table.add_row([
            subject.name().to_owned(),
            format!("{} from {first}", total.seeds),
            total.failed.to_string(),
            format!("{:.1} h", total.ms as f64 / 3_600_000.0),
            format!(
                "{:.0}",
                total.seeds as f64 * 3_600.0 / total.took.as_secs_f64()
            ),
        ]);
    }
    println!("{table}");
    let mut table = Table::new();
    table.load_style(UTF8_HORIZONTAL_ONLY);
    table.set_header(["fault", "times"]);
    for (fault, times) in faults {
        table.add_row([fault, times.to_string()]);
    }
    println!("{table}");
    Ok(ExitCode::from(u8::from(failed)))
}

/// Returns a seed that depends on the time.
fn fresh_seed() -> u64 {
    let process = u64::from(std::process::id());
    let started = std::fs::metadata("/proc/self").and_then(|it| it.modified());
    let started = started.ok().and_then(|it| it.elapsed().ok());
    process * 1_000_000 + started.map_or(0, |it| u64::from(it.subsec_micros()) % 1_000_000)
}

/// Simulates a seed on a thread of its own, so that nothing before it has an influence.
fn alone(subject: Subject, seed: u64) -> Result<Report> {
    let simulation = move || {
        RANDOM.set(seed);
        prepare();
        simulate(subject, seed)
    };
    let thread = std::thread::Builder::new().stack_size(STACK);
    let thread = thread.spawn(simulation).context("cannot start a thread")?;
    let ended = thread.join();
    ended.map_err(|_| anyhow::anyhow!("the simulation of seed {seed} panicked"))
}

/// Simulates one seed, and prints all events.
fn one(subjects: &[Subject], seed: u64, trace: bool) -> Result<ExitCode> {
    let mut failed = false;
    let filter = std::env::var("MESON_LOG");
    let filter = filter.unwrap_or_else(|_| "info,openraft=error".to_owned());
    // A log must not change the simulation, so there always is one.
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(if trace { &filter } else { "off" }))
        .with_ansi(std::io::stdout().is_terminal())
        .with_timer(Simulated)
        .init();
    for subject in subjects {
        let report = alone(*subject, seed)?;
        failed |= report.problem.is_some();
        println!("{} with seed {seed}:\n{report}", subject.name());
    }
    Ok(ExitCode::from(u8::from(failed)))
}

/// Shows the simulated time in the log.
struct Simulated;

impl FormatTime for Simulated {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        write!(writer, "{:9.3} s", now() as f64 / 1_000.0)
    }
}

struct Total {
    seeds: u64,
    failed: u64,
    ms: u64,
    took: Duration,
}

/// Simulates many seeds, each in a process of its own. Prints those with a violation.
fn many(
    subject: Subject,
    first: u64,
    arguments: &Arguments,
    faults: &mut BTreeMap<String, u32>,
) -> Result<Total> {
    let step = match subject {
        Subject::Tasks => TASKS_AT_ONCE,
        _ => 1,
    };
    let end = first + arguments.seeds;
    let (next, stop) = (AtomicU64::new(first), AtomicBool::new(false));
    let reports = Mutex::new(Vec::new());
    let began = Instant::now();
    let work = || -> Result<()> {
        while !stop.load(SeqCst) {
            let seed = next.fetch_add(step, SeqCst);
            if seed >= end {
                break;
            }
            let finished = run_process(subject, seed, step.min(end - seed));
            stop.fetch_or(finished.is_err(), SeqCst);
            let mut reports = reports.lock().unwrap_or_else(PoisonError::into_inner);
            for report in finished? {
                if report.problem.is_some() && !stop.fetch_or(arguments.until_violation, SeqCst) {
                    let (name, seed) = (subject.name(), report.seed);
                    println!(
                        "{name} with seed {seed}:\n{report}\n  repeat: cargo xtask sim --subject {name} --seed {seed} --trace\n"
                    );
                }
                reports.push(report);
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..arguments.jobs.max(1))
            .map(|_| scope.spawn(work))
            .collect();
        for thread in threads {
            let ended = thread.join();
            ended.map_err(|_| anyhow::anyhow!("a thread panicked"))??;
        }
        anyhow::Ok(())
    })?;
    let mut total = Total {
        seeds: 0,
        failed: 0,
        ms: 0,
        took: began.elapsed(),
    };
    for report in reports.into_inner().unwrap_or_else(PoisonError::into_inner) {
        total.seeds += 1;
        total.failed += u64::from(report.problem.is_some());
        total.ms += report.ms;
        for (fault, times) in report.faults {
            *faults.entry(fault).or_default() += times;
        }
    }
    Ok(total)
}

fn run_process(subject: Subject, seed: u64, count: u64) -> Result<Vec<Report>> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let output = Command::new(program)
        .args(["--subject", subject.name()])
        .args(["--seed", &seed.to_string()])
        .args(["--reports", &count.to_string()])
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output()
        .context("cannot start a simulation")?;
    let lines = output.stdout.lines();
    let reports = lines.map(|line| Ok(serde_json::from_str(&line?)?));
    let mut reports = reports.collect::<Result<Vec<Report>>>()?;
    if (reports.len() as u64) < count {
        let problem = format!(
            "the simulation crashed or ran in an endless loop ({})",
            output.status
        );
        reports.push(Report {
            seed: seed + reports.len() as u64,
            problem: Some(problem),
            ..Report::default()
        });
    }
    Ok(reports)
}
