//! The input: standard input, or several files with continuous line numbers.

use super::advice::shell_line;
use anyhow::{Context, anyhow};
use dlog_format::out;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// Files that can be read. Each ends with a read of nothing, and the next read begins the next one.
pub struct Files(VecDeque<Box<dyn Read + Send>>);

impl Read for Files {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(file) = self.0.front_mut() else { return Ok(0) };
        let count = file.read(buffer)?;
        if count == 0 {
            self.0.pop_front();
        }
        Ok(count)
    }
}

impl Files {
    /// Opens the files, or standard input for `-`. Returns their total size if all are regular
    /// files.
    ///
    /// # Errors
    /// If one can't be opened. If none exists, the error suggests sending their names as text with
    /// the `piped` command.
    pub fn open(paths: &[PathBuf], piped: &str) -> anyhow::Result<(Files, Option<u64>)> {
        let mut files = VecDeque::with_capacity(paths.len());
        let mut size = Some(0);
        for path in paths {
            let (file, bytes) = open(path).map_err(|error| {
                let hint = if paths.iter().any(|path| path.exists()) {
                    String::new()
                } else {
                    as_text(paths, piped)
                };
                anyhow!("{error:#}{hint}").context(format!("can't open {}", path.display()))
            })?;
            files.push_back(file);
            size = size.zip(bytes).map(|(size, bytes)| size + bytes);
        }
        Ok((Files(files), size))
    }
}

fn open(path: &Path) -> anyhow::Result<(Box<dyn Read + Send>, Option<u64>)> {
    if is_stdin(path) {
        if io::stdin().is_terminal() && io::stderr().is_terminal() {
            out::note("each line is a record; Ctrl-D ends the input");
        }
        return Ok((Box::new(io::stdin()), None));
    }
    let file = File::open(path)?;
    let metadata = file.metadata().context("can't determine the file type")?;
    if metadata.is_dir() {
        return Err(anyhow!("it is a directory, not a file"));
    }
    if metadata.is_file() {
        return Ok((
            Box::new(LazyFile { path: path.to_owned(), file: None }),
            Some(metadata.len()),
        ));
    }
    Ok((Box::new(file), None))
}

/// A regular file that is opened on its first read, because there may be more files than file
/// descriptors.
struct LazyFile {
    path: PathBuf,
    file: Option<File>,
}

impl Read for LazyFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(File::open(&self.path)?),
        };
        file.read(buffer)
    }
}

/// Whether the path means standard input.
pub fn is_stdin(path: &Path) -> bool {
    path == Path::new("-")
}

fn as_text(words: &[PathBuf], piped: &str) -> String {
    let text = words.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    format!("; to send the text itself: `echo {} | {piped}`", shell_line(&[text]))
}

/// The number of each file's first line, as far as the files were begun.
#[derive(Clone, Default)]
pub struct FileStarts(Arc<Mutex<Vec<u64>>>);

impl FileStarts {
    /// The next file begins with this line.
    pub fn begin(&self, line: u64) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(line);
    }

    /// The index of the file that has the line, and the line's number in that file, from 1.
    pub fn place(&self, line: u64) -> Option<(usize, u64)> {
        let starts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let file = starts.iter().rposition(|first| *first <= line)?;
        Some((file, line - starts[file] + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_format::exit::Exit;

    #[test]
    fn what_cannot_be_opened_is_named() {
        let error = |paths: &[PathBuf]| {
            let error = Files::open(paths, "dlog produce t").err().expect("can't be opened");
            assert_eq!(Exit::of_error(&error), Exit::Failed);
            format!("{error:#}")
        };
        let folder = std::env::temp_dir();
        assert!(error(std::slice::from_ref(&folder)).contains("directory"));
        let told = error(&["my".into(), "text".into()]);
        assert!(told.starts_with("can't open my: No such file"), "{told}");
        assert!(told.ends_with("`echo 'my text' | dlog produce t`"), "{told}");
        assert!(
            !error(&["no/such/file".into(), folder]).contains("echo"),
            "one is there, so files were meant"
        );
    }

    #[test]
    fn as_many_as_are_named_and_one_open_at_a_time() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let path = file.into_temp_path();
        std::fs::write(&path, "line").expect("it can be written");
        let handles = || {
            let all = std::fs::read_dir("/proc/self/fd").expect("Linux has it").flatten();
            all.filter(|handle| std::fs::read_link(handle.path()).is_ok_and(|file| file == *path))
                .count()
        };
        let (mut files, size) =
            Files::open(&[path.to_path_buf(), path.to_path_buf()], "").expect("they are there");
        assert_eq!((size, handles()), (Some(8), 0));
        for _ in 0..2 {
            let mut buffer = [0; 9];
            assert_eq!((files.read(&mut buffer).ok(), handles()), (Some(4), 1));
            assert_eq!((files.read(&mut buffer).ok(), handles()), (Some(0), 0));
        }
    }

    #[test]
    fn lines_are_numbered_through() {
        let starts = FileStarts::default();
        assert_eq!(starts.place(1), None);
        [1, 4, 4].into_iter().for_each(|line| starts.begin(line));
        assert_eq!(
            [0, 1, 3, 4, 9].map(|line| starts.place(line)),
            [None, Some((0, 1)), Some((0, 3)), Some((2, 1)), Some((2, 6))]
        );
    }
}
