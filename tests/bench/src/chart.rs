//! Draws pairs of bars as SVG: dlog's figure and Kafka's for each load.

use crate::report::{Row, number};
use crate::samples::{Samples, median};

const WIDTH: usize = 760;
const ROW_HEIGHT: usize = 44;
const TOP: usize = 44;
/// Where the bars begin, and the length of the longer one of a pair.
const LEFT: f64 = 270.0;
const LONGEST: f64 = 360.0;
const SYSTEMS: [(&str, &str); 2] =
    [("dlog, synced", "#1a66c2"), ("Kafka 4.4, not synced", "#a3a9b0")];

/// Each row has its own scale. Returns `None` unless all rows were measured.
pub fn draw(rows: &[Row], samples: &Samples) -> Option<String> {
    let height = TOP + ROW_HEIGHT * rows.len();
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH}' height='{height}' \
         font-family='sans-serif' font-size='13'>\n<rect width='100%' height='100%' \
         fill='white'/>\n"
    );
    for (place, (name, colour)) in SYSTEMS.into_iter().enumerate() {
        svg += &bar(LEFT + 130.0 * place as f64, 12, 14.0, colour, name);
    }
    for (place, row) in rows.iter().enumerate() {
        let (y, values) = (TOP + ROW_HEIGHT * place, row.both(samples)?.map(median));
        let better = if row.unit.ends_with("/s") { "more" } else { "less" };
        svg += &format!("<text x='12' y='{}'>{}</text>\n", y + 12, row.label);
        svg += &format!(
            "<text x='12' y='{}' font-size='11' fill='#666'>{better} is better</text>\n",
            y + 27
        );
        for (side, (value, (_, colour))) in values.into_iter().zip(SYSTEMS).enumerate() {
            let length = LONGEST * value / values[0].max(values[1]);
            svg += &bar(
                LEFT,
                y + 16 * side,
                length,
                colour,
                &format!("{} {}", number(value), row.unit),
            );
        }
    }
    Some(svg + "</svg>\n")
}

fn bar(x: f64, y: usize, length: f64, colour: &str, text: &str) -> String {
    let (text_x, text_y) = (x + length + 6.0, y + 12);
    format!(
        "<rect x='{x}' y='{y}' width='{length:.0}' height='14' fill='{colour}'/>\
         <text x='{text_x:.0}' y='{text_y}'>{text}</text>\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Target;

    #[test]
    fn bars_are_as_long_as_their_medians() {
        let (rows, mut samples) =
            ([Row::new("Load", "ms", "a", Target::None).against("", "b")], Samples::default());
        [1.0, 2.0, 90.0].into_iter().for_each(|value| samples.add("a", value));
        assert_eq!(draw(&rows, &samples), None);
        samples.add("b", 8.0);
        let svg = draw(&rows, &samples).expect("both were measured");
        for part in ["width='90'", "2.0 ms", "width='360'", "8.0 ms", "less is better"] {
            assert!(svg.contains(part), "{part} in {svg}");
        }
    }
}
