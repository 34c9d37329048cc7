//! Uploads in pieces. The content is read once, and several pieces are on their way at a time.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt};
use tokio::sync::mpsc;

use crate::archive::Links;
use crate::blob::BlobRef;
use crate::cutting::Content;
use crate::digest::Digest;
use crate::error::{Error, blocking, check_size};
use crate::pieces::{MAX_LIST_BYTES, PIECE_BYTES, Piece, PieceList};

/// An upload starts again this often if pieces are missing at its end.
const REPEATS: usize = 2;

/// Receives blobs. Each method repeats its failed requests, and returns when the data is durable.
pub trait BlobSink: Sync {
    /// Returns the number of pieces that are on their way at a time. Each needs 8 MiB of memory.
    fn parallel(&self) -> usize;

    /// Announces about how many bytes follow.
    fn begin(&self, bytes: u64);

    /// Stores a small blob.
    fn put(&self, digest: Digest, content: Bytes)
    -> impl Future<Output = Result<(), Error>> + Send;

    /// Stores a piece, unless the store has it.
    fn put_piece(
        &self,
        digest: Digest,
        content: Bytes,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Stores the list of a blob. Returns [`Error::MissingPiece`] unless the store has all its pieces.
    fn put_list(
        &self,
        blob: &BlobRef,
        list: Bytes,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

/// Stores a file or a directory. It is durable when this returns.
///
/// # Errors
/// [`Error::Unsafe`], [`Error::Changed`], an error of the file system or of the sink.
pub async fn send(sink: &impl BlobSink, path: &Path, links: Links) -> Result<BlobRef, Error> {
    let owned = path.to_owned();
    let content = Arc::new(blocking("list a folder", move || Content::find(owned, links)).await?);
    let mut repeats = 0;
    loop {
        sink.begin(content.expected_bytes);
        match send_pieces(sink, &content).await {
            Err(Error::MissingPiece { .. }) if repeats < REPEATS => repeats += 1,
            sent => return sent,
        }
    }
}

async fn send_pieces(sink: &impl BlobSink, content: &Arc<Content>) -> Result<BlobRef, Error> {
    let (sender, mut cut) = mpsc::channel(1);
    let content = Arc::clone(content);
    let cutting = blocking("read a file", move || content.cut(sender));
    let sending = put_all(sink, futures::stream::poll_fn(move |cx| cut.poll_recv(cx)));
    let (content, whole) = futures::try_join!(sending, cutting)?;
    if let Some(content) = whole.uncut {
        return sink
            .put(whole.blob.digest, content)
            .await
            .map(|()| whole.blob);
    }
    let files = whole.files.chunks(PIECE_BYTES as usize);
    let files: Vec<_> = files.map(|part| whole.files.slice_ref(part)).collect();
    let files = put_all(sink, futures::stream::iter(files)).await?;
    let list = PieceList { content, files }.encode();
    let limit = (MAX_LIST_BYTES as u64, "an artifact has at most 2 to 5 TB");
    check_size("the list of its pieces", list.len() as u64, limit)?;
    sink.put_list(&whole.blob, list).await.map(|()| whole.blob)
}

/// Returns the pieces in their order. A slow piece does not delay the following ones.
async fn put_all(
    sink: &impl BlobSink,
    pieces: impl Stream<Item = Bytes>,
) -> Result<Vec<Piece>, Error> {
    let put = |(index, content): (usize, Bytes)| async move {
        let (bytes, hashed) = (content.len() as u64, content.clone());
        let digest = blocking("hash a piece", move || Ok(Digest::of(&hashed))).await?;
        sink.put_piece(digest, content).await?;
        Ok::<_, Error>((index, Piece { digest, bytes }))
    };
    let sent = pieces
        .enumerate()
        .map(put)
        .buffer_unordered(sink.parallel());
    let mut sent: Vec<_> = sent.try_collect().await?;
    sent.sort_unstable_by_key(|(index, _)| *index);
    Ok(sent.into_iter().map(|(_, piece)| piece).collect())
}
