//! Converts the risk of the catalogue's placement to a message.

use dlog_protocol::v1::{NodeScatter, PlacementResponse};
use dlog_replication::Catalogue;
use dlog_replication::risk::risk;

pub fn placement(catalogue: &Catalogue) -> PlacementResponse {
    let risk = risk(catalogue);
    // The catalogue's limits are much lower than `u32::MAX`.
    let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let scatter = risk.scatter_width.iter();
    PlacementResponse {
        nodes: number(risk.nodes),
        replicas: number(risk.replicas),
        scatter: scatter
            .map(|(node, width)| NodeScatter {
                node: catalogue.node_name(*node),
                width: number(*width),
            })
            .collect(),
        distinct_copysets: number(risk.copysets),
        chance_of_loss: risk.loss,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;

    #[test]
    fn three_nodes_with_three_replicas_share_everything() {
        let answer = placement(&catalogue());
        assert_eq!((answer.nodes, answer.replicas, answer.distinct_copysets), (3, 3, 1));
        assert!(
            answer.scatter.iter().all(|scatter| scatter.width == 2)
                && answer.scatter[0].node == "n1"
        );
        assert_eq!(answer.chance_of_loss, [0.0, 0.0, 1.0]);
    }
}
