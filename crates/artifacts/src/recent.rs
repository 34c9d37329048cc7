//! The lists of pieces that were read last. A download needs its list for each piece.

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
