//! Copies the metrics of a step to the run that takes it over, so that they outlive the earlier run.
//!
//! All earlier attempts together become attempt 0, which readers join with the later ones as usual. The copy is in a store of
//! the original. If that is closed, it is in an open one within its regions. A repeated copy writes the same bytes.

use std::collections::BTreeMap;

use meson_artifacts::{Error, LogKey, Store, Stores};
use meson_core::ids::{RunId, TaskId};
use meson_core::residency::Residency;
use meson_protocol::curves::{METRICS, Summary, parse_line};

const CHUNK_BYTES: usize = 1 << 20;

/// The attempts with metrics in their order, by run, step and iteration.
#[derive(Default)]
pub(crate) struct Curves(BTreeMap<[String; 3], Vec<(LogKey, Store)>>);

impl Curves {
    pub(crate) async fn add_run(&mut self, stores: &Stores, run: &RunId) -> Result<(), Error> {
        for (mut key, store) in stores.summaries(run.as_str().into()).await? {
            METRICS.clone_into(&mut key.stream);
            let name = [&key.run, &key.step, &key.iteration].map(String::clone);
            self.0.entry(name).or_default().push((key, store));
        }
        Ok(())
    }

    pub(crate) async fn copy(
        &self,
        from: &TaskId,
        run: &RunId,
        iteration: String,
        stores: &[Store],
        residency: &Residency,
    ) -> Result<(), Error> {
        let name = [
            from.run.to_string(),
            from.step.clone(),
            from.path.to_string(),
        ];
        let attempts = self.0.get(&name).map_or(&[][..], Vec::as_slice);
        let Some((last, store)) = attempts.last() else {
            return Ok(());
        };
        let is_allowed = |it: &&Store| !it.is_closed() && residency.allows(&it.region);
        let store = match store.is_closed() {
            true => stores.iter().find(is_allowed).unwrap_or(store),
            false => store,
        };
        // The run may have no attempt that writes this mark to that store.
        if !store.region.is_empty() {
            store.logs().confine(run.as_str(), residency).await?;
        }
        let target = LogKey {
            run: run.to_string(),
            iteration,
            attempt: 0,
            ..last.clone()
        };
        let (mut summary, mut written) = (Summary::default(), 0);
        for ((key, source), ends) in attempts.iter().zip(replaced_from(attempts).await?) {
            let (mut offset, mut rest) = (0, Vec::new());
            loop {
                let chunk = source.logs().read(key, offset, CHUNK_BYTES).await?;
                if chunk.next_offset == offset {
                    break;
                }
                rest.extend_from_slice(&chunk.with_notes(offset));
                offset = chunk.next_offset;
                let kept = take_lines(&mut rest, &ends, &mut summary);
                let length = kept.len() as u64;
                store.logs().append(&target, written, kept.into()).await?;
                written += length;
                // This limits the memory.
                let _ = summary.fit();
            }
        }
        match summary.fit() {
            Ok(bytes) => store.logs().put_summary(&target, bytes.into()).await?,
            Err(error) => tracing::warn!(%run, %error, "cannot copy the summary of metrics"),
        }
        Ok(())
    }
}

/// Returns for each attempt the steps from which later attempts have replaced its metrics.
async fn replaced_from(attempts: &[(LogKey, Store)]) -> Result<Vec<BTreeMap<String, i64>>, Error> {
    let (mut all, mut ends) = (Vec::new(), BTreeMap::new());
    for (key, store) in attempts.iter().rev() {
        all.push(ends.clone());
        for (name, curve) in Summary::decode(&store.logs().summary(key).await?)
            .unwrap_or_default()
            .0
        {
            let end = ends.entry(name).or_insert(i64::MAX);
            *end = curve.first_step.min(*end);
        }
    }
    all.reverse();
    Ok(all)
}

/// Removes the complete lines from `read`. Returns those before the `ends` of their metrics, and adds them to the summary.
fn take_lines(read: &mut Vec<u8>, ends: &BTreeMap<String, i64>, summary: &mut Summary) -> String {
    let complete = memchr::memrchr(b'\n', read).map_or(0, |at| at + 1);
    let mut kept = String::new();
    for line in String::from_utf8_lossy(&read[..complete]).split_inclusive('\n') {
        if let Some((name, point)) = parse_line(line)
            && ends.get(name).is_none_or(|end| point.0 < *end)
        {
            summary.0.entry(name.to_owned()).or_default().add(point);
            kept.push_str(line);
        }
    }
    read.drain(..complete);
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_and_incomplete_lines_are_not_copied() {
        let (mut read, mut summary) = (
            b"1 loss 9\n2 loss 8\n2 rate 1\n3 ra".to_vec(),
            Summary::default(),
        );
        let kept = take_lines(&mut read, &[("loss".to_owned(), 2)].into(), &mut summary);
        assert_eq!(kept, "1 loss 9\n2 rate 1\n");
        assert_eq!(read, b"3 ra");
        assert_eq!(summary.0["loss"].last, (1, 9.0));
    }
}
