//! Finds the reason of a failure in the output of Spark, which ends with notes about its shutdown.

use super::shared::LIBRARY;

const PYTHON_START: &str = "Traceback (most recent call last):";
const JVM_START: &str = "Exception in thread \"main\" ";
/// These exceptions only carry another one.
const WRAPPERS: [&str; 3] = [
    "py4j.protocol.Py4JJavaError",
    "java.lang.reflect.InvocationTargetException",
    "org.apache.spark.SparkException: Job aborted due to stage failure",
];

/// Returns the exception of a driver, with its first cause. `spark-submit` writes all output of Python to stdout.
pub fn exception(stdout: &str, stderr: &str) -> Option<String> {
    let in_log = |log: &str| {
        let lines = Vec::from_iter(log.lines());
        let is_start = |it: &&str| *it == PYTHON_START || it.starts_with(JVM_START);
        let start = lines.iter().rposition(is_start)?;
        summary(&chain(&lines[start..]))
    };
    in_log(stderr).or_else(|| in_log(stdout))
}

/// Returns an exception and its causes.
fn chain<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let (mut chain, mut is_in_traceback) = (Vec::new(), false);
    // A line of Spark's log begins with its date.
    let is_logged = |it: &str| it.starts_with(|first: char| first.is_ascii_digit());
    for line in lines.iter().copied().take_while(|it| !is_logged(it)) {
        let mut starts = [JVM_START, "Caused by: ", ": "].into_iter();
        if line.ends_with(PYTHON_START) {
            is_in_traceback = true;
        } else if let Some(exception) = starts.find_map(|it| line.strip_prefix(it)) {
            chain.push(exception);
        } else if is_in_traceback && !line.is_empty() && !line.starts_with([' ', '\t']) {
            chain.push(line);
            is_in_traceback = false;
        }
    }
    chain
}

fn summary(chain: &[&str]) -> Option<String> {
    let last = chain.last()?;
    let mut own = chain.iter();
    Some(
        match own.find(|line| !WRAPPERS.iter().any(|it| line.starts_with(it))) {
            Some(first) if first.contains(last) => (*first).to_owned(),
            Some(first) => format!("{first}; caused by {last}"),
            None => (*last).to_owned(),
        },
    )
}

/// Returns an error of `spark-sql`, like `[TABLE_OR_VIEW_NOT_FOUND] The table …`. A plan or the query follows it.
pub fn query_error(stderr: &str) -> Option<String> {
    let has_class = |line: &str| {
        let class = line.strip_prefix('[').and_then(|it| it.split_once("] "));
        class.is_some_and(|(class, _)| class.contains('_') && class == class.to_uppercase())
    };
    let mut lines = stderr.lines().rev();
    let error = lines.find(|it| has_class(it) || it.starts_with("Error in query: "));
    error.map(str::to_owned)
}

/// Returns whether a driver has given up its standalone master. Its exception then only says that it has stopped.
pub fn has_no_master(stderr: &str) -> bool {
    stderr.contains("All masters are unresponsive")
}

/// Returns the worker on which an executor could not load the [`LIBRARY`]. Spark would start further ones there forever.
pub fn worker_without_folder(log: &str) -> Option<String> {
    let is_refusal = |it: &&str| it.contains(LIBRARY) && it.contains("Unable to create executor");
    let line = log.lines().find(is_refusal)?;
    let named = || Some(line.split_once(" on ")?.1.split_once(": ")?.0);
    // If the master has reported the end first, only an earlier line has the worker.
    let added = || {
        let id = line.split_once("an executor ")?.1.split_once(' ')?.0;
        let (_, worker) = log.split_once(&format!("/{id} on worker-"))?;
        Some(worker.split_once('(')?.1.split_once(':')?.0)
    };
    Some(match added().or_else(named) {
        Some(host) => format!("the Spark worker {host}"),
        None => "a Spark worker".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHUTDOWN: &str =
        "27/01/03 10:01:22 WARN Utils: cannot delete\nCaused by: java.io.IOException: busy\n";

    #[test]
    fn exception_of_a_python_task_is_found_below_its_wrappers() {
        let task = "org.apache.spark.api.python.PythonException: Traceback (most recent call last):\n  \
                    File \"worker.py\", line 1227, in main\nModuleNotFoundError: No module named 'pkg'\n\n\tat a.b(c)\n";
        let stdout = format!(
            "{PYTHON_START}\n  File \"a.py\", line 7, in <module>\npy4j.protocol.Py4JJavaError: An error occurred\n\
             : org.apache.spark.SparkException: Job aborted due to stage failure: {task}\nDriver stacktrace:\n\
             Caused by: {task}"
        );
        assert_eq!(
            exception(&stdout, SHUTDOWN).unwrap(),
            "ModuleNotFoundError: No module named 'pkg'"
        );
    }

    #[test]
    fn exception_of_a_remote_driver_has_its_first_cause() {
        let stderr = format!(
            "{JVM_START}java.lang.reflect.InvocationTargetException\n\tat a.b(c)\n\
             Caused by: java.lang.IllegalStateException: bad data\nCaused by: java.io.EOFException\n{SHUTDOWN}"
        );
        assert_eq!(
            exception("", &stderr).unwrap(),
            "java.lang.IllegalStateException: bad data; caused by java.io.EOFException"
        );
        assert_eq!(exception("", SHUTDOWN), None);
    }

    #[test]
    fn worker_without_the_folder_is_named() {
        let refusal = format!("Unable to create executor due to /on /{LIBRARY}");
        let added = "Executor added: app-1/3 on worker-1-10.0.0.8-4 (10.0.0.8:4) with 1 core(s)";
        for (log, expected) in [
            (
                format!("Lost executor 1 on 10.0.0.7: {refusal}"),
                "the Spark worker 10.0.0.7",
            ),
            (
                format!("{added}\nLost an executor 3 (already removed): {refusal}"),
                "the Spark worker 10.0.0.8",
            ),
            (
                format!("Lost an executor 3 (already removed): {refusal}"),
                "a Spark worker",
            ),
        ] {
            assert_eq!(worker_without_folder(&log).unwrap(), expected);
        }
        assert_eq!(worker_without_folder(&format!("Added JAR {LIBRARY}")), None);
    }
}
