//! Full load on one connection: as fast as the node answers, every answer checked.

use crate::client::Result;
use crate::{ClientError, Rng, TextClient};

/// A pipelined mix of sets and gets on keys of its own.
///
/// The replies to one connection are in request order, so each get has exactly one right answer:
/// the last set before it in the pipeline.
#[derive(Debug)]
pub struct Mixed {
    client: TextClient,
    prefix: String,
    rng: Rng,
    /// The last version set, by number of the key; 0 where there is none.
    versions: Vec<u64>,
    version: u64,
}

impl Mixed {
    /// Connects to a port. No other load may use the key prefix `prefix`.
    ///
    /// # Errors
    ///
    /// [`ClientError::Connect`].
    pub fn connect(port: u16, prefix: impl Into<String>, seed: u64) -> Result<Self> {
        Ok(Self {
            client: TextClient::connect(port)?,
            prefix: prefix.into(),
            rng: Rng::new(seed),
            versions: vec![0; KEYS],
            version: 0,
        })
    }

    /// Sends one pipeline and checks its replies. Returns the number of operations.
    ///
    /// # Errors
    ///
    /// Any but [`ClientError::Connect`]; a wrong value or a false miss is
    /// [`ClientError::Unexpected`].
    pub fn round(&mut self) -> Result<u64> {
        let mut request = String::new();
        let mut wanted = Vec::with_capacity(DEPTH);
        for step in 0..DEPTH {
            let key = self.rng.index(KEYS);
            let name = format!("{}-{key}", self.prefix);
            let Some(last) = self.versions.get_mut(key) else { continue };
            if step % 2 == 0 {
                self.version += 1;
                *last = self.version;
                let value = value(self.version);
                request += &format!("set {name} 0 0 {}\r\n{value}\r\n", value.len());
                wanted.push(None);
            } else {
                request += &format!("get {name}\r\n");
                wanted.push(Some((name, *last)));
            }
        }
        self.client.send(request.as_bytes())?;
        for want in &wanted {
            match want {
                None => self.client.all_stored(1)?,
                Some((name, version)) => self.check(name, *version)?,
            }
        }
        Ok(wanted.len() as u64)
    }

    fn check(&mut self, name: &str, version: u64) -> Result<()> {
        let have = self.client.items()?.remove(name).map(|item| item.value);
        let want = (version != 0).then(|| value(version).into_bytes());
        if have == want {
            return Ok(());
        }
        let have = have.map(|value| String::from_utf8_lossy(&value).replace(FILLER, ""));
        Err(ClientError::Unexpected(format!("{name}: {have:?} instead of version {version}")))
    }
}

/// A value that contains the version and has 100 bytes, the size of a small session.
fn value(version: u64) -> String {
    format!("{version:020}{FILLER}")
}

const FILLER: &str =
    "--------------------------------------------------------------------------------";
/// Requests in one pipeline.
const DEPTH: usize = 32;
/// Keys of one connection.
const KEYS: usize = 1000;

/// Runs `work` for each number below `count`, each on a thread of its own.
///
/// # Errors
///
/// The error of the lowest number that failed.
pub fn in_parallel<T: Send>(
    count: usize,
    work: impl Fn(usize) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    std::thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> = (0..count).map(|number| scope.spawn(move || work(number))).collect();
        let ends = threads.into_iter().map(|thread| thread.join());
        ends.map(|end| end.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}
