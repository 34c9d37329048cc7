//! Partitions, as `scontrol show partition` prints them.

use crate::record::Record;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partition {
    pub name: String,
    /// `UP`, `DOWN`, `DRAIN` or `INACTIVE`.
    pub state: String,
    /// The longest time limit of a job. `None`: there is none.
    pub max_minutes: Option<u64>,
}

impl Partition {
    /// Parses a line of `scontrol --oneliner show partition`. Returns `None` if it does not describe a partition.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let record = Record::parse(line);
        Some(Self {
            name: record.get("PartitionName")?.to_owned(),
            state: record.get("State").unwrap_or("UP").to_owned(),
            max_minutes: record.get("MaxTime").and_then(minutes),
        })
    }

    /// Returns whether jobs are started.
    pub fn is_up(&self) -> bool {
        self.state == "UP"
    }
}

/// Parses `[DAYS-]HH:MM:SS`.
fn minutes(text: &str) -> Option<u64> {
    let (days, time) = text.split_once('-').unwrap_or(("0", text));
    let mut numbers = [days]
        .into_iter()
        .chain(time.split(':'))
        .map(|it| it.parse::<u64>().ok());
    Some((numbers.next()?? * 24 + numbers.next()??) * 60 + numbers.next()??)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_of_a_partition_is_parsed() {
        let line = "PartitionName=main AllowGroups=ALL Default=YES State=INACTIVE TotalCPUs=6 TotalNodes=2";
        let partition = Partition::parse(line).unwrap();
        assert_eq!(
            (partition.name.as_str(), partition.is_up()),
            ("main", false)
        );
        assert!(
            Partition::parse(&line.replace("INACTIVE", "UP"))
                .unwrap()
                .is_up()
        );
        assert_eq!(
            ["2-01:30:00", "00:01:00", "UNLIMITED"].map(minutes),
            [Some(2970), Some(1), None]
        );
        assert_eq!(Partition::parse("Partition nope not found"), None);
    }
}
