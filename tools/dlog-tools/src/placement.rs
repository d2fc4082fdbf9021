//! `dlog placement`: how replicas are distributed across nodes, the resulting risk of data loss,
//! and what the loss of each rack would stop.

use anyhow::Context;
use dlog_client::Error;
use dlog_client::v1::PlacementResponse;
use dlog_format::cli::args::ShowArgs;
use dlog_format::cli::runtime;
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::racks::Layout;
use dlog_format::show::racks::{RacksJson, warning};
use dlog_format::show::table;
use serde_json::{Value, json};

pub fn run(args: ShowArgs) -> anyhow::Result<Exit> {
    runtime::run_until_interrupted(async {
        let client = args.client.connect().await?;
        let placement = client.admin().placement().await.context("can't get the placement")?;
        let racks =
            RacksJson::new(&Layout::ask(&client.admin()).await.context("can't get the racks")?);
        if args.output.is_json() {
            out::json(&to_json(&placement, &racks))?;
        } else {
            out::print(&(text(&placement) + &racks.text()))?;
        }
        Ok(Exit::Done)
    })
}

/// Prints the warning that a change deserves, if any.
pub(crate) fn warn(
    layout: &Result<Layout, Error>,
    of_change: impl FnOnce(&Layout) -> Option<String>,
) {
    if let Some(text) = warning(layout, of_change) {
        out::note(format!("warning: {text}"));
    }
}

/// The least, the mean and the greatest scatter width.
fn widths(placement: &PlacementResponse) -> (u32, f64, u32) {
    let widths = || placement.scatter.iter().map(|scatter| scatter.width);
    let sum: u32 = widths().sum();
    let mean = f64::from(sum) / (placement.scatter.len().max(1) as f64);
    (widths().min().unwrap_or_default(), mean, widths().max().unwrap_or_default())
}

fn to_json(placement: &PlacementResponse, racks: &RacksJson) -> Value {
    let (_, mean, _) = widths(placement);
    let scatter: Vec<Value> = placement
        .scatter
        .iter()
        .map(|scatter| json!({"node": scatter.node, "width": scatter.width}))
        .collect();
    let loss: Vec<Value> = (1..)
        .zip(&placement.chance_of_loss)
        .map(|(failed, chance): (u32, _)| json!({"failed_nodes": failed, "chance": chance}))
        .collect();
    json!({
        "nodes": placement.nodes,
        "replicas": placement.replicas,
        "scatter_width": mean,
        "scatter_widths": scatter,
        "distinct_copysets": placement.distinct_copysets,
        "chance_of_loss": loss,
        "racks": racks.racks,
        "advice": racks.advice,
    })
}

fn text(placement: &PlacementResponse) -> String {
    let (least, mean, most) = widths(placement);
    let mut text = format!(
        "{} nodes, up to {} replicas of a partition\n",
        placement.nodes, placement.replicas
    );
    text.push_str(&format!(
        "scatter width      {mean:.1}  (a node shares partitions with {least} to {most} others)\n"
    ));
    text.push_str(&format!("distinct copysets  {}\n\n", placement.distinct_copysets));
    let rows: Vec<Vec<String>> = (1..)
        .zip(&placement.chance_of_loss)
        .map(|(failed, chance): (u32, _)| vec![failed.to_string(), percent(*chance)])
        .collect();
    text.push_str(&table::render(&["FAILED NODES", "CHANCE OF LOSS"], &rows));
    text
}

fn percent(chance: f64) -> String {
    let percent = chance * 100.0;
    if percent == 0.0 || percent >= 1.0 {
        format!("{percent:.0} %")
    } else {
        format!("{percent:.4} %")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::NodeScatter;

    #[test]
    fn the_chance_stands_beside_the_number_of_failed_nodes() {
        let scatter = (1..=4).map(|node| NodeScatter {
            node: format!("n{node}"),
            width: if node == 4 { 1 } else { 3 },
        });
        let placement = PlacementResponse {
            nodes: 4,
            replicas: 3,
            scatter: scatter.collect(),
            distinct_copysets: 2,
            chance_of_loss: vec![0.0, 0.0015, 0.5],
        };
        let text = text(&placement);
        assert!(
            text.contains("scatter width      2.5  (a node shares partitions with 1 to 3 others)"),
            "{text}"
        );
        assert!(
            text.contains("1             0 %\n2             0.1500 %\n3             50 %\n"),
            "{text}"
        );
        let json = to_json(&placement, &RacksJson::new(&Layout::default()));
        assert_eq!((&json["scatter_width"], &json["distinct_copysets"]), (&json!(2.5), &json!(2)));
        assert_eq!(json["chance_of_loss"][2], json!({"failed_nodes": 3, "chance": 0.5}));
    }
}
