//! After a partly failed `dlog produce`, suggests the complete commands to check and resend lines.

use super::files::is_stdin;
use dlog_format::records::ranges::Ranges;
use dlog_format::records::report::Tally;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};

/// A longer list of lines is written to a file, because shells and terminals limit the length of an
/// argument.
const INLINE_BYTES_MAX: usize = 2000;
/// Looking back further than this is no help to a reader.
const LOOK_BACK_MAX: u64 = 1000;

/// How `dlog produce` was invoked.
pub struct Invocation<'a> {
    /// The arguments, starting with the program's name.
    pub args: Vec<String>,
    pub topic: &'a str,
    /// The nodes, if they were named.
    pub servers: Option<String>,
    /// Whether the input was standard input, which can't be read again.
    pub piped: bool,
    /// The line that has to be corrected first.
    pub bad_line: Option<u64>,
}

impl Invocation<'_> {
    /// Lists the missing and the uncertain lines, and the command to run next. Empty if everything
    /// or nothing was sent.
    pub fn advice(&self, tally: &Tally) -> String {
        let mut text = String::new();
        let unknown = tally.unknown_lines();
        if !unknown.is_empty() {
            let back = tally.unknown_count().min(LOOK_BACK_MAX);
            let program = self.args.first().map_or("dlog", String::as_str);
            let mut look = vec![
                program.to_owned(),
                "consume".into(),
                self.topic.to_owned(),
                format!("--from=-{back}"),
            ];
            look.extend(self.servers.iter().flat_map(|servers| ["-s".to_owned(), servers.clone()]));
            // No later run can tell which they were.
            let lines = as_argument(unknown, "unknown");
            text.push_str(&format!(
                "\nlines that may or may not be in the topic: {lines}; to find out, check the end \
                 of each partition:"
            ));
            text.push_str(&format!("\n  {}", shell_line(&look)));
        }
        if tally.is_partial() {
            let again = shell_line(&self.with_lines(&as_argument(tally.missing(), "missing")));
            let corrected = self
                .bad_line
                .map_or(String::new(), |line| format!(", once line {line} is corrected"));
            let piped = if self.piped { ", with the same input again" } else { "" };
            text.push_str(&format!("\nlines that are missing: {}", shown(tally.missing())));
            text.push_str(&format!("\nnext{corrected}{piped}:\n  {again}"));
        }
        text
    }

    /// The same call for other lines.
    fn with_lines(&self, lines: &str) -> Vec<String> {
        let mut args = Vec::with_capacity(self.args.len() + 2);
        let mut old = self.args.iter();
        while let Some(arg) = old.next() {
            match arg.as_str() {
                "--lines" => drop(old.next()),
                _ if arg.starts_with("--lines=") => {}
                _ => args.push(arg.clone()),
            }
        }
        // After -- everything is a topic or a file.
        let at = args.iter().position(|arg| arg == "--").unwrap_or(args.len());
        args.splice(at..at, ["--lines".to_owned(), lines.to_owned()]);
        args
    }
}

/// The arguments of this process.
pub fn typed() -> Vec<String> {
    std::env::args_os().map(|arg| arg.to_string_lossy().into_owned()).collect()
}

/// The command line without these files, so that it reads standard input.
pub fn piped(mut args: Vec<String>, files: &[PathBuf]) -> String {
    for file in files.iter().filter(|file| !is_stdin(file)) {
        // The topic comes before the files, and may be called like one.
        if let Some(at) = args.iter().rposition(|arg| Path::new(arg) == file) {
            args.remove(at);
        }
    }
    shell_line(&args)
}

fn shown(lines: &Ranges) -> String {
    let text = lines.to_string();
    match text.get(..100).and_then(|head| head.rfind(',')) {
        Some(at) => format!("{},… (-o json lists all)", &text[..at]),
        None => text,
    }
}

/// The lines as `--lines` takes them: themselves, or a file that names them.
fn as_argument(lines: &Ranges, kind: &str) -> String {
    let text = lines.to_string();
    if text.len() <= INLINE_BYTES_MAX {
        return text;
    }
    let path = std::env::temp_dir().join(format!("dlog-{kind}-lines-{}", std::process::id()));
    let file = OpenOptions::new().write(true).create_new(true).open(&path);
    match file.and_then(|mut file| file.write_all(text.as_bytes())) {
        Ok(()) => format!("@{}", path.display()),
        // No file: the list itself is better than nothing.
        Err(_) => text,
    }
}

/// Quotes a command for the shell.
pub fn shell_line(args: &[String]) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@%+".contains(c);
    let quoted = |arg: &String| {
        if !arg.is_empty() && arg.chars().all(plain) {
            arg.clone()
        } else {
            format!("'{}'", arg.replace('\'', r"'\''"))
        }
    };
    args.iter().map(quoted).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(line: &str, piped: bool) -> Invocation<'static> {
        let args = line.split(' ').map(str::to_owned).collect();
        Invocation { args, topic: "t", servers: None, piped, bad_line: None }
    }

    #[test]
    fn one_command_sends_just_what_is_missing() {
        let mut tally = Tally::default();
        assert_eq!(call("dlog produce t", true).advice(&tally), "");
        tally.rejected(7);
        assert_eq!(
            call("dlog produce t", true).advice(&tally),
            "",
            "nothing was sent: the same again does it"
        );
        tally.acked(0, 0, 1);
        tally.unsent(&Ranges::all_from(1), 9, Some(12));
        assert_eq!(
            call("dlog produce --lines 3- t -H a='b --lines=1", true).advice(&tally),
            "\nlines that are missing: 7,9-12\nnext, with the same input again:\n  \
             dlog produce t -H 'a='\\''b' --lines 7,9-12"
        );
        let text =
            Invocation { bad_line: Some(9), ..call("dlog produce -- t f", false) }.advice(&tally);
        assert!(
            text.ends_with("next, once line 9 is corrected:\n  dlog produce --lines 7,9-12 -- t f"),
            "{text}"
        );
    }

    #[test]
    fn files_give_way_to_a_pipe() {
        let args = ["dlog", "produce", "a", "-k", "-", "a", "b c", "-"].map(str::to_owned).to_vec();
        assert_eq!(piped(args, &["a".into(), "b c".into(), "-".into()]), "dlog produce a -k - -");
    }

    #[test]
    fn what_nobody_knows_is_to_be_looked_at() {
        let mut tally = Tally::default();
        tally.unknown(3);
        tally.unknown(4);
        let text = Invocation { servers: Some("h:1".into()), ..call("./dlog produce t", true) }
            .advice(&tally);
        assert!(
            text.contains("topic: 3-4;") && text.ends_with("\n  ./dlog consume t --from=-2 -s h:1"),
            "{text}"
        );
    }

    #[test]
    fn a_long_list_is_a_file_that_lines_takes() {
        let mut lines = Ranges::default();
        (1..2000).for_each(|line| lines.add(2 * line, 2 * line));
        let argument = as_argument(&lines, "missing");
        assert!(argument.starts_with('@') && shown(&lines).len() < 150, "{argument}");
        assert_eq!(Ranges::parse(&argument), Ok(lines));
        std::fs::remove_file(&argument[1..]).expect("it was written");
    }
}
