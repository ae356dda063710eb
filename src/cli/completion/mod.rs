//! `sluice completion`: generates shell completion scripts.
//!
//! The bash, zsh and fish scripts also complete limit, lock, namespace and context names by calling
//! into [`candidates`], as kubectl does.
//!
//! clap_complete's engine for such names is not used, because its API is unstable.

pub(crate) mod candidates;

use clap::Command;
use clap_complete::Shell;

use crate::cli::error::CliError;
use crate::cli::output;

const BASH: &str = include_str!("completion.bash");
const FISH: &str = include_str!("completion.fish");
const ZSH: &str = include_str!("completion.zsh");

/// Arguments of `sluice completion`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  mkdir -p ~/.local/share/bash-completion/completions
  sluice completion bash > ~/.local/share/bash-completion/completions/sluice
  sluice completion zsh > \"${fpath[1]}/_sluice\"
  sluice completion fish > ~/.config/fish/completions/sluice.fish")]
pub(crate) struct Arguments {
    /// Shell to generate the script for.
    shell: Shell,
}

/// Prints the completion script. `command` is the top-level clap definition.
pub(crate) fn run(arguments: &Arguments, command: Command) -> Result<(), CliError> {
    match arguments.shell {
        Shell::Bash => output::print(BASH),
        Shell::Fish => output::print(FISH),
        Shell::Zsh => output::print(ZSH),
        other => {
            // clap_complete would also offer the hidden subcommands.
            let visible = command
                .get_subcommands()
                .filter(|subcommand| !subcommand.is_hide_set());
            let mut root = Command::new("sluice")
                .version(env!("CARGO_PKG_VERSION"))
                .subcommands(visible.cloned());

            let mut script = Vec::new();
            clap_complete::generate(other, &mut root, "sluice", &mut script);
            output::print(&String::from_utf8_lossy(&script))
        }
    }
}
