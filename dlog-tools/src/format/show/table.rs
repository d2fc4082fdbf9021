//! Tables for people: columns as wide as their widest cell, no lines drawn.

use dlog_core::text::escape;

/// Prints rows under headings on standard output.
///
/// # Errors
/// If standard output can't be written.
pub fn print(headings: &[&str], rows: &[Vec<String>]) -> anyhow::Result<()> {
    crate::format::out::print(&render(headings, rows))
}

/// The text of a table, each line ended. Cells are escaped, so a row is one line.
pub fn render(headings: &[&str], rows: &[Vec<String>]) -> String {
    let mut widths: Vec<usize> = headings.iter().map(|h| h.chars().count()).collect();
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(escape(cell).chars().count());
        }
    }
    let line = |cells: &mut dyn Iterator<Item = &str>| {
        let mut text = String::new();
        for (cell, width) in cells.map(escape).zip(&widths) {
            text.push_str(&cell);
            text.extend(std::iter::repeat_n(' ', width + 2 - cell.chars().count()));
        }
        format!("{}\n", text.trim_end())
    };
    let mut out = line(&mut headings.iter().copied());
    for row in rows {
        out.push_str(&line(&mut row.iter().map(String::as_str)));
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn columns_line_up() {
        let text = super::render(&["NAME", "N"], &[vec!["a".into(), "10".into()], vec!["longer".into(), "2".into()]]);
        assert_eq!(text, "NAME    N\na       10\nlonger  2\n");
    }

    #[test]
    fn a_cell_forges_no_row() {
        let text = super::render(&["NAME", "N"], &[vec!["a\nb\x1b".into(), "1".into()]]);
        assert_eq!(text, "NAME        N\na\\nb\\u{1b}  1\n");
    }
}
