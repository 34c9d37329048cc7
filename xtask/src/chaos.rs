//! `cargo xtask chaos` and `combinations`: build all programs, and start the harness with that name.

use clap::Args;

use crate::revision::Profile;
use crate::setup::Unavailable;
use crate::shell::{self, program};
use crate::tools::{Tool, Tools};
use crate::{dist, releases};

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// Use the optimized build, which the wheel has too.
    #[arg(long)]
    release: bool,
    /// Arguments of the harness; `-- --help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

pub(crate) fn run(name: &str, options: &Options) -> anyhow::Result<()> {
    // clap takes `--release` for an argument of the chaos program if it stands behind others.
    let (release, arguments): (Vec<_>, Vec<_>) = options
        .arguments
        .iter()
        .partition(|argument| *argument == "--release");
    let release = options.release || !release.is_empty();
    let programs = [&releases::STARTED[..], &[name]].concat();
    let (mut build, folder) = dist::for_trials(release, &programs)?;
    let mut chaos = program(folder.join(name));
    chaos.args(&arguments);
    // Other programs read the list of names, so nothing else may be printed.
    if arguments.iter().any(|argument| *argument == "--list") {
        shell::run_quietly(&mut build)?;
        print!("{}", shell::prints(&mut chaos));
        return Ok(());
    }
    let wanted = |scenario: &str| {
        let mut words = arguments
            .iter()
            .flat_map(|argument| argument.split([',', '=']));
        words.any(|word| word == scenario || word == "all")
    };
    if wanted("upgrade") || wanted("growth") {
        chaos
            .arg("--previous")
            .arg(releases::previous(&["mesond"], Profile::of(release))?);
    }
    let mut tools = Tools::new()?;
    tools.install_for_machines()?;
    for (scenario, need) in [
        ("kubernetes", "kubelet"),
        ("store", "weed"),
        ("clock-jump", "faketime"),
    ] {
        if let Some(tool) = Tool::named(need).filter(|_| wanted(scenario))
            && let Err(error) = tools.install(tool)
        {
            // The harness decides whether the other scenarios run.
            shell::say(error.downcast::<Unavailable>()?.0);
        }
    }
    chaos.envs(tools.variables()).envs(crate::tools::no_proxy());
    shell::run(&mut build)?;
    shell::run(&mut chaos)
}
