//! The directories of one host, each on a simulated disk whose power losses tear writes by sector.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use replication::world::Files;
use wal::testing::SimDisk;
use wal::{Disk, Error, Steps, Work};

/// All directories of a host. Clones share the files.
#[derive(Clone)]
pub struct HostFiles {
    state: Arc<Mutex<State>>,
}

struct State {
    seed: u64,
    dirs: BTreeMap<PathBuf, SimDisk>,
    boots: u64,
    steps: Steps,
    capacity: Option<u64>,
    /// The change at which each directory that is made from now on loses its power.
    torn_at: Option<u64>,
    image: Dirs,
}

/// The files of each directory, and their bytes.
type Dirs = BTreeMap<PathBuf, BTreeMap<String, Vec<u8>>>;

impl HostFiles {
    /// A host without files.
    pub fn new(seed: u64) -> Self {
        let (dirs, steps, image) = (BTreeMap::new(), Steps::default(), Dirs::new());
        let state = State { seed, dirs, boots: 0, steps, capacity: None, torn_at: None, image };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Creates the steps that drive the log of a newly started process.
    pub fn begin(&self) -> Steps {
        let mut state = self.state.lock();
        state.steps = Steps::default();
        state.steps.clone()
    }

    /// Simulates a power loss: unsynced data may be gone, and the boot id changes.
    pub fn lose_power(&self) {
        let mut state = self.state.lock();
        state.boots += 1;
        state.torn_at = None;
        state.dirs.values().for_each(SimDisk::crash);
    }

    /// Makes each directory, existing or new, lose power at its `changes`-th change from now.
    pub fn lose_power_after(&self, changes: u64) {
        let mut state = self.state.lock();
        state.dirs.values().for_each(|disk| disk.crash_after(changes));
        state.torn_at = Some(changes);
    }

    /// Removes all directories.
    pub fn wipe(&self) {
        self.state.lock().dirs.clear();
    }

    /// Takes an image of all files, in place of an earlier one.
    pub fn take_image(&self) {
        let image = self.read_all();
        self.state.lock().image = image;
    }

    /// Restores all files from the image.
    pub fn set_back(&self) {
        let image = self.state.lock().image.clone();
        self.replace_all(image);
    }

    /// Replaces all files by copies of those of `other`.
    pub fn copy_from(&self, other: &Self) {
        let copy = other.read_all();
        self.replace_all(copy);
    }

    /// Truncates a non-empty file to half, and returns its name. The index `file` wraps around.
    pub fn cut_short(&self, file: u64) -> Option<String> {
        let mut dirs = self.read_all();
        let files = self.used_files();
        let index = usize::try_from(file % files.len().max(1) as u64).unwrap_or(0);
        let (dir, _, name, bits) = files.get(index)?;
        let half = usize::try_from(bits / 16).unwrap_or(0);
        dirs.get_mut(dir)?.get_mut(name)?.truncate(half);
        self.replace_all(dirs);
        Some(dir.join(name).display().to_string())
    }

    fn read_all(&self) -> Dirs {
        let state = self.state.lock();
        state.dirs.iter().map(|(dir, disk)| (dir.clone(), disk.files())).collect()
    }

    fn replace_all(&self, dirs: Dirs) {
        let mut state = self.state.lock();
        let (seed, capacity) = (state.seed ^ 0x696d, state.capacity);
        let restored = dirs.into_iter().map(|(dir, files)| {
            let disk = SimDisk::with_files(seed, files);
            disk.set_capacity(capacity);
            (dir, disk)
        });
        state.dirs = restored.collect();
    }

    /// Limits the size of each directory; `None` lifts the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        let mut state = self.state.lock();
        state.capacity = bytes;
        state.dirs.values().for_each(|disk| disk.set_capacity(bytes));
    }

    /// Whether a capacity limit is set.
    pub fn is_full(&self) -> bool {
        self.state.lock().capacity.is_some()
    }

    /// Bytes of the largest directory.
    pub fn largest_dir_len(&self) -> u64 {
        let state = self.state.lock();
        let len = |disk: &SimDisk| disk.files().values().map(|file| file.len() as u64).sum();
        state.dirs.values().map(len).max().unwrap_or(0)
    }

    /// Makes the next sync in each directory fail.
    pub fn fail_sync(&self) {
        self.state.lock().dirs.values().for_each(|disk| disk.fail_sync(0));
    }

    /// Cancels sync failures that are still pending.
    pub fn repair_sync(&self) {
        self.state.lock().dirs.values().for_each(SimDisk::repair_sync);
    }

    /// Flips a bit of a file that is not empty, durably, and returns the file's name. Both numbers
    /// wrap around.
    pub fn flip_bit(&self, file: u64, bit: u64) -> Option<String> {
        let files = self.used_files();
        let index = usize::try_from(file % files.len().max(1) as u64).unwrap_or(0);
        let (dir, disk, name, bits) = files.get(index)?;
        disk.flip_bit(name, bit % bits);
        Some(dir.join(name).display().to_string())
    }

    /// Files that are not empty, and how many of their bits may be damaged.
    fn used_files(&self) -> Vec<(PathBuf, SimDisk, String, u64)> {
        let state = self.state.lock();
        let mut files = Vec::new();
        for (dir, disk) in &state.dirs {
            for (name, bytes) in disk.files() {
                // A new segment is all zeros behind what was written.
                let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at as u64 + 1);
                // Spare the tail of a segment, and all of a short segment, because damage there
                // cannot be told from a torn write.
                let used = match name.starts_with("wal-") {
                    true if used < LOG_BEGINS => 0,
                    true => used * 3 / 4,
                    false => used,
                };
                if 0 < used && name != "lock" {
                    files.push((dir.clone(), disk.clone(), name, used * 8));
                }
            }
        }
        files
    }

    fn disk(state: &mut State, path: &Path) -> SimDisk {
        let seed = state.seed.wrapping_add(state.dirs.len() as u64 + state.boots * 7919);
        let (capacity, torn_at) = (state.capacity, state.torn_at);
        let disk = state.dirs.entry(path.to_owned()).or_insert_with(|| {
            let disk = SimDisk::new(seed);
            disk.set_capacity(capacity);
            torn_at.into_iter().for_each(|changes| disk.crash_after(changes));
            disk
        });
        disk.clone()
    }
}

impl Files for HostFiles {
    fn open(&self, path: &Path) -> Result<Arc<dyn Disk>, Error> {
        Ok(Arc::new(Self::disk(&mut self.state.lock(), path)))
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.state.lock().dirs.contains_key(path)
    }

    fn names(&self, path: &Path) -> io::Result<Vec<String>> {
        let state = self.state.lock();
        let mut names = match state.dirs.get(path) {
            Some(disk) => disk.list()?,
            None => return Err(io::ErrorKind::NotFound.into()),
        };
        let inner = state.dirs.keys().filter_map(|dir| dir.strip_prefix(path).ok());
        names.extend(
            inner.filter_map(|dir| dir.to_str()).filter(|dir| !dir.is_empty()).map(String::from),
        );
        Ok(names)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.state.lock().dirs.retain(|dir, _| !dir.starts_with(path));
        Ok(())
    }

    fn boot_id(&self) -> io::Result<String> {
        Ok(format!("boot-{}", self.state.lock().boots))
    }

    fn log_work(&self) -> Work {
        Work::Steps(self.state.lock().steps.clone())
    }
}

/// Segments with fewer used bytes may consist of a single write.
const LOG_BEGINS: u64 = 4096;
