//! [`Prompt`]: reads statements from a terminal, with editing and a history.

use crate::engine::script;
use dlog_format::out;
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use std::path::PathBuf;

const HELP: &str = "End a statement with a semicolon. SHOW TABLES lists the topics, DESCRIBE TOPIC \
                    the columns. \\q quits.";

pub struct Prompt {
    editor: DefaultEditor,
    /// Without a home folder, or if the file can't be used, the history ends with the program.
    history: Option<PathBuf>,
}

impl Prompt {
    pub fn open() -> anyhow::Result<Prompt> {
        let mut editor = DefaultEditor::new()?;
        let history = std::env::home_dir().map(|home| home.join(".dlog_sql_history"));
        history.iter().for_each(|file| drop(editor.load_history(file)));
        out::note(HELP);
        Ok(Prompt { editor, history })
    }

    /// The next lines up to a semicolon, or `None` if the user quits.
    pub fn read(&mut self) -> anyhow::Result<Option<String>> {
        let mut text = String::new();
        loop {
            let line = match self.editor.readline(if text.is_empty() { "dlog> " } else { "   -> " })
            {
                Err(ReadlineError::Eof) => return Ok(None),
                Err(ReadlineError::Interrupted) => return Ok(Some(String::new())),
                line => line?,
            };
            match line.trim().trim_end_matches(';') {
                "\\q" => return Ok(None),
                "quit" | "exit" if text.is_empty() => return Ok(None),
                word if text.is_empty() && (word == "help" || word.starts_with('\\')) => {
                    out::note(HELP)
                }
                _ => text += &(line + "\n"),
            }
            if !script::split(&text).is_open {
                self.editor.add_history_entry(text.trim())?;
                self.history.iter().for_each(|file| drop(self.editor.append_history(file)));
                return Ok(Some(text));
            }
        }
    }
}
