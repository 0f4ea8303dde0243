//! Functions for the fuzz targets alone; see `fuzz/README.md`.

use std::task::{Context, Poll, Waker};

use tokio::io::AsyncReadExt;

use crate::peer::frames::{Frame, Reader};

/// Reads the frames of a call, whole and in two pieces. `None` if they end in an error.
///
/// # Panics
///
/// If the cut changes the frames.
pub fn frames(bytes: &[u8]) -> Option<()> {
    let read = |cut| {
        let (first, second) = bytes.split_at(cut);
        let (mut stream, mut reader) = (first.chain(second), Reader::new(64 * 1024));
        let (mut context, mut frames) = (Context::from_waker(Waker::noop()), Vec::new());
        loop {
            match reader.poll_frame(&mut stream, &mut context) {
                Poll::Pending | Poll::Ready(Ok(Some(Frame::Partial))) => {}
                Poll::Ready(Ok(Some(frame))) => frames.push(frame),
                Poll::Ready(end) => return (frames, end.is_ok()),
            }
        }
    };
    let whole = read(0);
    assert_eq!(whole, read(bytes.len() / 2));
    whole.1.then_some(())
}

/// Restores the PEM of a secret or certificate. `None` if it is refused.
///
/// # Panics
///
/// If restoring the result again changes it.
pub fn pem(bytes: &[u8]) -> Option<()> {
    let once = pem_text::restore(bytes).ok().filter(|text| !text.is_empty())?;
    assert_eq!(pem_text::restore(once.as_bytes()).ok(), Some(once));
    Some(())
}
