//! `dlog completions`: prints a shell completion script.

use super::Cli;
use clap::CommandFactory;
use clap_complete::Shell;
use dlog_format::exit::Exit;
use dlog_format::out;

#[derive(clap::Args, Debug)]
pub struct CompletionsArgs {
    /// The shell. To install the script for bash, run: dlog completions bash
    /// >~/.local/share/bash-completion/completions/dlog
    #[arg(value_enum)]
    shell: Shell,
}

/// Prints the script.
///
/// # Errors
/// If standard output can't be written.
pub fn run(args: &CompletionsArgs) -> anyhow::Result<Exit> {
    out::raw(&script(args.shell))?;
    Ok(Exit::Done)
}

fn script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "dlog", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum;

    #[test]
    fn every_shell_learns_every_command() {
        for shell in Shell::value_variants() {
            let script = script(*shell);
            for command in Cli::command().get_subcommands() {
                assert!(script.contains(command.get_name()), "{shell}: {}", command.get_name());
            }
            for part in ["transfer", "alter", "if-not-exists", "key-json"] {
                assert!(script.contains(part), "{shell}: {part}");
            }
        }
    }
}
