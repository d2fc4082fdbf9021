//! Copysets: a small number of node sets, from which the replica set of each partition is chosen
//! (Cidon et al., "Copysets: Reducing the Frequency of Data Loss in Cloud Storage", USENIX ATC
//! 2013).
//!
//! If every partition had R random nodes, nearly every set of R nodes would hold all replicas of
//! some partition, so any R nodes that fail together would lose data. With few sets, most failures
//! of R nodes hit none of them completely. The *scatter width* S is the number of other nodes with
//! which a node shares data. The greater it is, the more nodes help to rebuild a lost one. To get
//! it, P = S / (R - 1) random permutations of the nodes are each divided into sets of R.
//!
//! This module differs from the paper in two ways. If the end of a permutation doesn't fill a set,
//! the next permutation completes it, so that every node is in the same number of sets. And a set
//! has the best spread over [racks](dlog_core::racks).

use dlog_core::NodeId;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The intended scatter width, which the paper uses for clusters of a hundred nodes and more. In a
/// small cluster, the scatter width is at most the number of other nodes.
pub const SCATTER_WIDTH_DEFAULT: usize = 10;

/// A node that may be in a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub node: NodeId,
    /// Its rack; a node without one is a rack of its own.
    pub rack: Option<String>,
}

/// The sets for one number of replicas.
///
/// Invariants: every set has the same number of distinct nodes, in ascending order; every node is
/// in at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copysets {
    sets: Vec<Vec<NodeId>>,
}

impl Copysets {
    /// The sets of `replicas` nodes for these candidates. The same candidates give the same sets,
    /// in whatever order they come, so that topics share them. No sets if there are fewer
    /// candidates than replicas, or no replicas.
    pub fn generate(candidates: &[Candidate], replicas: usize, scatter_width: usize) -> Copysets {
        Copysets::draw(candidates, replicas, scatter_width, Filling::Even)
    }

    /// The sets below level 9, which must stay exactly those of version 0.7. They only keep the
    /// most nodes of one rack low, so five replicas may leave one of four racks unused.
    pub fn generate_capped(
        candidates: &[Candidate],
        replicas: usize,
        scatter_width: usize,
    ) -> Copysets {
        Copysets::draw(candidates, replicas, scatter_width, Filling::UpToCap)
    }

    fn draw(
        candidates: &[Candidate],
        replicas: usize,
        scatter_width: usize,
        filling: Filling,
    ) -> Copysets {
        let candidates: BTreeMap<NodeId, Option<&str>> = candidates
            .iter()
            .map(|candidate| (candidate.node, candidate.rack.as_deref()))
            .collect();
        let nodes = candidates.len();
        if replicas == 0 || nodes < replicas {
            return Copysets { sets: Vec::new() };
        }
        let mut generator = Generator::new(&candidates, replicas);
        let permutations = permutations(nodes, replicas, scatter_width);
        let mut sets = Vec::new();
        // Every set first takes a node that is in the fewest sets, so the least number of sets
        // rises and the loop ends.
        while generator.least_use() < permutations {
            sets.push(generator.next_set(filling));
        }
        Copysets { sets }
    }

    /// The sets in the order in which they were drawn. With few nodes a set may occur more than
    /// once.
    pub fn sets(&self) -> &[Vec<NodeId>] {
        &self.sets
    }
}

/// The number of sets that each node must be in: the paper's P, or the next greater number that
/// gives only complete sets.
fn permutations(nodes: usize, replicas: usize, scatter_width: usize) -> usize {
    let others = replicas - 1;
    let width = scatter_width.clamp(1, (nodes - 1).max(1));
    let wanted = if others == 0 { 1 } else { width.div_ceil(others) };
    // This takes at most `replicas` steps, since one of that many consecutive numbers is a multiple
    // of `replicas`.
    (wanted..).find(|count| (count * nodes).is_multiple_of(replicas)).unwrap_or(wanted)
}

/// How a set gets its nodes from the racks.
#[derive(Clone, Copy)]
enum Filling {
    /// One from each rack, then a second one from each, and so on.
    Even,
    /// Any, while their rack is below the cap.
    UpToCap,
}

/// Generates the sets. It always chooses a random node among those that are in the fewest sets so
/// far. This is the same as using one random permutation after another, but without incomplete
/// sets.
struct Generator {
    nodes: Vec<NodeId>,
    /// Rack number of each node.
    racks: Vec<usize>,
    rack_count: usize,
    /// The number of sets that each node is in.
    uses: Vec<usize>,
    replicas: usize,
    /// The most nodes of one rack in a set, which is the lowest possible number.
    rack_cap: usize,
    random: fastrand::Rng,
}

impl Generator {
    fn new(candidates: &BTreeMap<NodeId, Option<&str>>, replicas: usize) -> Generator {
        let mut numbers: BTreeMap<(Option<&str>, Option<NodeId>), usize> = BTreeMap::new();
        let mut sizes: Vec<usize> = Vec::new();
        let mut racks = Vec::with_capacity(candidates.len());
        for (&node, &rack) in candidates {
            let own = rack.is_none().then_some(node);
            let number = *numbers.entry((rack, own)).or_insert_with(|| {
                sizes.push(0);
                sizes.len() - 1
            });
            sizes[number] += 1;
            racks.push(number);
        }
        let fits = |cap: &usize| sizes.iter().map(|size| size.min(cap)).sum::<usize>() >= replicas;
        let rack_cap = (1..=replicas).find(fits).unwrap_or(replicas);
        Generator {
            nodes: candidates.keys().copied().collect(),
            uses: vec![0; racks.len()],
            racks,
            rack_count: sizes.len(),
            replicas,
            rack_cap,
            random: fastrand::Rng::with_seed(seed(candidates, replicas)),
        }
    }

    fn least_use(&self) -> usize {
        self.uses.iter().copied().min().unwrap_or(usize::MAX)
    }

    fn next_set(&mut self, filling: Filling) -> Vec<NodeId> {
        let mut order: Vec<usize> = (0..self.nodes.len()).collect();
        self.random.shuffle(&mut order);
        // Among equally used nodes, those come first whose rack has the most of them, so that the
        // last ones aren't all from one rack. Nodes that were drawn much more often than others are
        // never next, so they may share a level.
        const LEVELS: usize = 4;
        let least = self.least_use();
        let level = |at: usize| (self.uses[at] - least).min(LEVELS - 1);
        let mut equals = vec![[0usize; LEVELS]; self.rack_count];
        order.iter().for_each(|&at| equals[self.racks[at]][level(at)] += 1);
        // The sort is stable, so equal nodes keep their random order.
        order.sort_by_key(|&at| (self.uses[at], Reverse(equals[self.racks[at]][level(at)])));
        let mut in_rack = vec![0; self.rack_count];
        let mut set = Vec::with_capacity(self.replicas);
        let first_cap = match filling {
            Filling::Even => 1,
            Filling::UpToCap => self.rack_cap,
        };
        for cap in first_cap..=self.rack_cap {
            for &at in &order {
                if set.len() < self.replicas
                    && in_rack[self.racks[at]] < cap
                    && !set.contains(&self.nodes[at])
                {
                    in_rack[self.racks[at]] += 1;
                    self.uses[at] += 1;
                    set.push(self.nodes[at]);
                }
            }
        }
        set.sort_unstable();
        set
    }
}

/// The seed: an FNV-1a hash of all inputs. The hash is implemented here because every node and
/// every version must compute the same one.
fn seed(candidates: &BTreeMap<NodeId, Option<&str>>, replicas: usize) -> u64 {
    let mut hash = Fnv::new();
    hash.add(&(replicas as u64).to_le_bytes());
    for (node, rack) in candidates {
        hash.add(&node.0.to_le_bytes());
        let rack = rack.unwrap_or_default();
        hash.add(&(rack.len() as u64).to_le_bytes());
        hash.add(rack.as_bytes());
    }
    hash.0
}

/// The 64-bit FNV-1a hash. It is used only for seeds, where collisions do no harm.
pub(crate) struct Fnv(pub(crate) u64);

impl Fnv {
    pub(crate) fn new() -> Fnv {
        Fnv(0xcbf2_9ce4_8422_2325)
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

#[cfg(test)]
mod tests;
