//! Conversions of generated messages, which only the crate of `pb` may implement.

use engine::Settings;

use crate::pb;

impl std::fmt::Display for pb::Slowness {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let what = match self.cause() {
            pb::slowness::Cause::Link => "round trips over its link take",
            pb::slowness::Cause::Cpu => "its threads wait for a CPU for",
            pb::slowness::Cause::Disk => "writes to its disk take",
        };
        let [own, best] = [self.own_us, self.best_us].map(|us| us as f64 / 1000.0);
        write!(f, "{what} {own:.1} ms (best other node: {best:.1} ms)")
    }
}

impl From<Settings> for pb::Limits {
    fn from(Settings { memory_limit, evict, item_len_max }: Settings) -> Self {
        Self { memory_limit, evict, item_len_max, ..Self::default() }
    }
}

impl From<pb::Limits> for Settings {
    fn from(pb::Limits { memory_limit, evict, item_len_max, .. }: pb::Limits) -> Self {
        Self { memory_limit, evict, item_len_max }
    }
}
