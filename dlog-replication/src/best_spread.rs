//! [`BestSpread`]: whether a log could be spread better over the racks. The planner and health
//! agree by it.

use crate::catalogue::Catalogue;
use dlog_core::NodeId;
use dlog_core::limits::REPLICAS_PER_PARTITION_MAX;
use dlog_core::racks::Racks;

pub(crate) struct BestSpread {
    pub(crate) racks: Racks,
    /// The fewest pairs that share a rack, by the number of replicas, as far as the nodes suffice.
    least_shared: Vec<usize>,
}

impl BestSpread {
    pub(crate) fn of(catalogue: &Catalogue) -> BestSpread {
        let racks = catalogue.racks();
        // The beginning of a best set is a best set too.
        let best = racks.best_set(REPLICAS_PER_PARTITION_MAX as usize);
        BestSpread {
            least_shared: (0..=best.len()).map(|count| racks.shared(&best[..count])).collect(),
            racks,
        }
    }

    /// Whether as many other nodes would share fewer racks.
    pub(crate) fn improves_on(&self, set: &[NodeId]) -> bool {
        self.least_shared.get(set.len()).is_some_and(|least| *least < self.racks.shared(set))
    }
}
