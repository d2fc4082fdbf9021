//! Reports this node's cut links, and a catalogue that stays behind.

use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_protocol::v1::NodeTrouble;

pub(super) fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let cut = context.links.cut().into_iter().map(|peer| cut_link(context, peer));
    cut.chain(context.links.is_behind().then(|| behind(context))).collect()
}

/// Both ends report the same text, so that health lists it once.
fn cut_link(context: &NodeContext, peer: NodeId) -> NodeTrouble {
    let own = context.node_id();
    let catalogue = context.catalogue();
    let ends = [own.min(peer), own.max(peer)];
    let addresses = ends
        .map(|node| catalogue.node(node).map(|info| info.peer_address.clone()).unwrap_or_default());
    NodeTrouble {
        code: "link_down".into(),
        subject: ends.map(|node| catalogue.node_name(node)).join(" and "),
        detail:
            "both nodes run, but they are not connected; leaderships go to nodes that reach both"
                .into(),
        next: format!(
            "check the routes and firewalls between {}, in both directions",
            addresses.join(" and ")
        ),
        warning: false,
    }
}

fn behind(context: &NodeContext) -> NodeTrouble {
    NodeTrouble {
        code: "metadata_behind".into(),
        subject: context.config.name.clone(),
        detail:
            "its cluster metadata is out of date, so it acknowledges no commit and sends clients \
             to other nodes"
                .into(),
        next: "check its disk, and the network between it and the metadata group's leader".into(),
        warning: false,
    }
}
