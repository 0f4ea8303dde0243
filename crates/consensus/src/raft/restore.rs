//! Restores a state from packed chunks. The chunks of a large snapshot are decoded on all CPUs.

use std::thread;

use crossbeam::channel::{Receiver, Sender, unbounded};
use engine::{Chunk, CorruptSnapshot, Restored, Restorer};

use crate::raft::packed::{PackError, Packed};

/// A restore in progress. Its methods block, and may report the defect of an earlier chunk.
pub(crate) struct Restore {
    restorer: Restorer,
    /// The decoders take turns by the number of the chunk. They end when this value is dropped.
    decoders: Vec<Decoder>,
    /// The numbers of the next chunk for a decoder, and for the restorer.
    given: u32,
    taken: u32,
}

struct Decoder {
    packed: Sender<(u32, Packed)>,
    decoded: Receiver<Result<Chunk, PackError>>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreError {
    #[error(transparent)]
    Pack(#[from] PackError),
    #[error(transparent)]
    Corrupt(#[from] CorruptSnapshot),
    #[error("a thread that decodes the snapshot has failed")]
    Thread,
}

impl Restore {
    pub(crate) fn new(restorer: Restorer) -> Self {
        Self { restorer, decoders: Vec::new(), given: 0, taken: 0 }
    }

    pub(crate) fn push(&mut self, packed: Packed) -> Result<(), RestoreError> {
        if self.given == CHUNKS_ALONE {
            let count = thread::available_parallelism().map_or(1, usize::from).min(DECODERS_MAX);
            self.decoders = (0..count).map_while(|_| Decoder::start()).collect();
        }
        let (number, is_long) = (self.given, LONG_LEN < packed.raw_len);
        self.given += 1;
        let Some(decoder) = self.decoder(number) else {
            self.taken += 1;
            return Ok(self.restorer.push_decoded(decode(number, packed)?)?);
        };
        decoder.packed.send((number, packed)).map_err(|_| RestoreError::Thread)?;
        self.take(if is_long { 0 } else { CHUNKS_AHEAD })
    }

    /// The number of items so far.
    pub(crate) fn items(&self) -> u64 {
        self.restorer.items()
    }

    pub(crate) fn finish(mut self) -> Result<Restored, RestoreError> {
        self.take(0)?;
        Ok(self.restorer.finish()?)
    }

    /// Passes chunks to the restorer until the decoders have no more than `left`.
    fn take(&mut self, left: u32) -> Result<(), RestoreError> {
        while self.taken + left < self.given {
            let chunk = self.decoder(self.taken).and_then(|it| it.decoded.recv().ok());
            self.taken += 1;
            self.restorer.push_decoded(chunk.ok_or(RestoreError::Thread)??)?;
        }
        Ok(())
    }

    fn decoder(&self, number: u32) -> Option<&Decoder> {
        self.decoders.get((number as usize).checked_rem(self.decoders.len())?)
    }
}

impl Decoder {
    fn start() -> Option<Self> {
        let (packed, chunks) = unbounded();
        let (results, decoded) = unbounded();
        let work = move || {
            chunks.into_iter().try_for_each(|(number, it)| results.send(decode(number, it)).ok())
        };
        thread::Builder::new().name("decode".to_owned()).spawn(work).ok()?;
        Some(Self { packed, decoded })
    }
}

fn decode(number: u32, packed: Packed) -> Result<Chunk, PackError> {
    Ok(Chunk::decode(&packed.unpack()?, number))
}

/// A snapshot of a few megabytes starts no thread.
const CHUNKS_ALONE: u32 = 32;
const CHUNKS_AHEAD: u32 = 16;
/// More decoders would wait for the restorer.
const DECODERS_MAX: usize = 4;
/// No chunk is read ahead of a longer one, so that huge values do not pile up.
const LONG_LEN: u32 = 2 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use engine::{BatchBuilder, Command, LogIndex, Origin, StateMachine, Store, UnixMillis};

    use super::*;
    use crate::raft::packed::Packer;

    #[test]
    fn decoders_restore_the_same_state_and_report_any_damaged_chunk() {
        let (mut state, value) = (StateMachine::new(), [7; 20_000]);
        for index in 1..800 {
            let (mut batch, key) = (BatchBuilder::new(), index.to_string());
            batch.push(&Command::Store(Store {
                key: key.as_bytes(),
                value: &value,
                ..Store::default()
            }));
            let body = batch.finish(Origin { node: 1, epoch: 1 }, index, index - 1);
            state.apply(LogIndex(index), UnixMillis(index), &body).unwrap();
        }
        let mut packer = Packer::default();
        let chunks: Vec<_> = state.freeze().encode().map(|it| packer.pack(it).unwrap()).collect();
        assert!(((CHUNKS_ALONE + CHUNKS_AHEAD) as usize) < chunks.len());
        let restore = |without: usize| {
            let mut restore = Restore::new(Restorer::new());
            for (number, chunk) in chunks.iter().enumerate() {
                let raw_len = chunk.raw_len + u32::from(number == without);
                restore.push(Packed { raw_len, ..chunk.clone() })?;
            }
            restore.finish()
        };
        assert_eq!(restore(usize::MAX).unwrap().digest(), state.digest());
        for damaged in [3, CHUNKS_ALONE as usize + 1, chunks.len() - 1] {
            assert!(matches!(restore(damaged), Err(RestoreError::Pack(_))), "chunk {damaged}");
        }
    }
}
