//! Text tables: columns as wide as their widest cell, no lines drawn.

use dlog_core::text::escape;
use unicode_width::UnicodeWidthStr;

/// Prints rows under headings on standard output.
///
/// # Errors
/// If standard output can't be written.
pub fn print(headings: &[&str], rows: &[Vec<String>]) -> anyhow::Result<()> {
    crate::out::print(&render(headings, rows))
}

/// The text of a table, each line ended. Cells are escaped, so a row is one line. Widths are in
/// terminal columns: a Chinese character takes two, and a combining accent none.
pub fn render(headings: &[&str], rows: &[Vec<String>]) -> String {
    Table::new(headings).render(rows)
}

/// A table that is printed in parts, since its rows may not fit into memory. A later part widens
/// the columns that are too narrow for it.
pub struct Table {
    /// `None` once they are printed.
    headings: Option<Vec<String>>,
    widths: Vec<usize>,
}

impl Table {
    pub fn new(headings: &[&str]) -> Table {
        let widths = vec![0; headings.len()];
        Table { headings: Some(headings.iter().map(|it| (*it).to_owned()).collect()), widths }
    }

    /// The text of the next rows. That of the first ones begins with the headings.
    pub fn render(&mut self, rows: &[Vec<String>]) -> String {
        let headings = self.headings.take();
        let lines = || headings.iter().chain(rows);
        for row in lines() {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = (*width).max(escape(cell).width());
            }
        }
        let line = |cells: &Vec<String>| {
            let mut text = String::new();
            for (cell, width) in cells.iter().map(|cell| escape(cell)).zip(&self.widths) {
                text.push_str(&cell);
                text.extend(std::iter::repeat_n(' ', width + 2 - cell.width()));
            }
            format!("{}\n", text.trim_end())
        };
        lines().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn columns_line_up() {
        let text = super::render(
            &["NAME", "N"],
            &[vec!["a".into(), "10".into()], vec!["longer".into(), "2".into()]],
        );
        assert_eq!(text, "NAME    N\na       10\nlonger  2\n");
    }

    #[test]
    fn columns_line_up_after_wide_and_combining_characters() {
        let rows =
            ["注文処理", "🚀", "e\u{301}", "abc"].map(|name| vec![name.to_owned(), "1".to_owned()]);
        let text = super::render(&["GROUP", "N"], &rows);
        assert_eq!(
            text,
            "GROUP     N\n注文処理  1\n🚀        1\ne\u{301}         1\nabc       1\n"
        );
    }

    #[test]
    fn a_cell_forges_no_row() {
        let text = super::render(&["NAME", "N"], &[vec!["a\nb\x1b".into(), "1".into()]]);
        assert_eq!(text, "NAME        N\na\\nb\\u{1b}  1\n");
    }
}
