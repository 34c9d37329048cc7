//! Lists that the next request will probably need again: a download for each piece, and a reader of a log for each part.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::pieces::PieceList;

/// Lists with their objects, and the times when they were read.
#[derive(Debug, Default)]
pub(crate) struct RecentLists(Mutex<VecDeque<(String, Instant, Arc<PieceList>)>>);

impl RecentLists {
    const COUNT: usize = 64;
    /// Each needs 40 bytes.
    const PIECES: usize = 1 << 20;
    /// Another coordinator may have replaced or deleted a list.
    const VALID_FOR: Duration = Duration::from_secs(10);

    pub(crate) fn get(&self, object: &str) -> Option<Arc<PieceList>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, at, list) = all.iter().find(|(name, ..)| name == object)?;
        (at.elapsed() < Self::VALID_FOR).then(|| Arc::clone(list))
    }

    pub(crate) fn set(&self, object: &str, list: Option<Arc<PieceList>>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(name, ..)| name != object);
        all.extend(list.map(|list| (object.to_owned(), Instant::now(), list)));
        while all.len() > Self::COUNT
            || all
                .iter()
                .map(|it| it.2.content.len() + it.2.files.len())
                .sum::<usize>()
                > Self::PIECES
        {
            all.pop_front();
        }
    }
}

/// An object with a part of a log. `start` and `end` are offsets in the stream.
#[derive(Debug, Clone)]
pub(crate) struct Segment {
    pub(crate) object: String,
    pub(crate) start: u64,
    pub(crate) end: u64,
}

/// The listings of logs whose readers have stopped before the end, each with its folder and the next offset.
///
/// A segment may have been merged or deleted since. Its read then fails.
#[derive(Debug, Default)]
pub(crate) struct UnreadSegments(Mutex<VecDeque<(String, u64, Vec<Segment>)>>);

impl UnreadSegments {
    const COUNT: usize = 16;

    pub(crate) fn take(&self, folder: &str, offset: u64) -> Option<Vec<Segment>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let at = all.iter().position(|it| it.0 == folder && it.1 == offset)?;
        all.remove(at).map(|it| it.2)
    }

    pub(crate) fn keep(&self, folder: String, offset: u64, mut segments: Vec<Segment>) {
        segments.retain(|it| it.end > offset);
        // A short listing costs little, and a new one has the latest segments.
        if segments.len() > 1 {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            all.push_front((folder, offset, segments));
            all.truncate(Self::COUNT);
        }
    }
}
