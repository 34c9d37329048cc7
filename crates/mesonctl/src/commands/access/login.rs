//! `mesonctl login`: gets a token through OpenID Connect, and saves it in a context.
//!
//! The person copies the response of the provider from the browser to the terminal. So the browser can run on another
//! machine, and the provider needs no second registration for the command line.

use std::io::{BufRead, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_protocol::api::{
    FinishSignOn, ProviderView, SignOnJob, SignOnStarted, SignedOn, StartSignOn, TokenView,
};

use crate::api::client::Client;
use crate::api::connection::Target;
use crate::commands::access::contexts::Contexts;
use crate::commands::access::target;
use crate::failure::Failure;
use crate::output::show;

#[derive(clap::Args)]
pub(crate) struct Login {
    /// Name of the provider, if the cluster has several for people.
    #[arg(long, value_name = "NAME", conflicts_with = "id_token_file")]
    pub(crate) provider: Option<String>,
    /// Sign on as a job, with the ID token in this file. `-` is the standard input.
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub(crate) id_token_file: Option<PathBuf>,
    /// Print the token instead of saving it.
    #[arg(long)]
    pub(crate) print: bool,
}

pub(crate) async fn run(
    login: Login,
    flags: &target::Connection,
    file: &Path,
    timeout: Duration,
    json: bool,
) -> Result<(), Failure> {
    let get = |name: &str| std::env::var(name).ok();
    let (context, mut target) = target::find_named(flags, get, file)?;
    target.token = None;
    let client = Client::new(&target, timeout)?;
    let signed_on = match &login.id_token_file {
        Some(file) => sign_on_job(&client, file).await?,
        None => sign_on_person(&client, login.provider).await?,
    };
    let summary = describe(&signed_on.details);
    if login.print {
        eprintln!("{summary}");
        return show::print(json, &signed_on, |it| it.token.expose().to_owned());
    }
    target.token = Some(signed_on.token.expose().to_owned());
    let saved = save(file, context, target)?;
    show::print(json, &signed_on.details, |_| format!("{summary}\n{saved}"))
}

async fn sign_on_job(client: &Client, file: &Path) -> Result<SignedOn, Failure> {
    let mut text = String::new();
    let read = match file == Path::new("-") {
        true => std::io::stdin().read_to_string(&mut text),
        false => std::fs::File::open(file).and_then(|mut it| it.read_to_string(&mut text)),
    };
    read.map_err(|error| {
        Failure::input(format!(
            "cannot read the ID token from {}: {error}",
            file.display()
        ))
    })?;
    let id_token = text.trim().into();
    client
        .post("/v1/sign-on/job", &SignOnJob { id_token })
        .await
}

async fn sign_on_person(client: &Client, provider: Option<String>) -> Result<SignedOn, Failure> {
    let provider = choose(provider, client.get("/v1/sign-on", &[]).await?)?;
    let SignOnStarted { url, flow } = client
        .post("/v1/sign-on/start", &StartSignOn { provider })
        .await?;
    eprintln!("Open this page in a browser on any machine, and sign on:\n\n{url}\n");
    eprint!("Then paste the address at which the browser arrives: ");
    let mut line = String::new();
    let read = std::io::stdin().lock().read_line(&mut line);
    if read.is_err() || line.trim().is_empty() {
        return Err(Failure::input(
            "cannot sign on: no address was entered; for a job without a person, use --id-token-file",
        ));
    }
    let response = line.trim().into();
    client
        .post("/v1/sign-on/finish", &FinishSignOn { flow, response })
        .await
}

fn choose(wanted: Option<String>, known: Vec<ProviderView>) -> Result<String, Failure> {
    let mut names: Vec<String> = known.into_iter().map(|it| it.name).collect();
    match wanted {
        Some(name) if names.contains(&name) => Ok(name),
        None if names.len() == 1 => Ok(names.remove(0)),
        _ if names.is_empty() => Err(Failure::input(
            "cannot sign on: this cluster has no provider for people; ask an admin for a token",
        )),
        _ => Err(Failure::input(format!(
            "cannot choose a provider: write --provider with one of {}",
            names.join(", ")
        ))),
    }
}

/// Saves the token in the context that the command used, or else in one for these URLs. Returns how to use it.
fn save(file: &Path, used: Option<String>, target: Target) -> Result<String, Failure> {
    let mut contexts = Contexts::read(file)?;
    let name = used.clone().unwrap_or_else(|| contexts.name_for(&target));
    contexts.add(&name, target)?;
    contexts.write(file)?;
    let has_url = std::env::var_os("MESON_URL").is_some_and(|url| !url.is_empty());
    let hint = match used {
        Some(_) => String::new(),
        None if has_url => {
            format!("; MESON_URL takes precedence, so unset it or write --context {name}")
        }
        None if contexts.is_current(&name) => String::new(),
        None => format!("; select it with `mesonctl context use {name}`"),
    };
    Ok(format!("the token is saved in context {name:?}{hint}"))
}

fn describe(token: &TokenView) -> String {
    let person = token.identity.as_ref().map_or(&token.name, |it| &it.person);
    let owners = match token.owners.is_empty() {
        true => String::new(),
        false => format!(" for {}", token.owners.join(", ")),
    };
    let until = token.expires_at.as_deref().unwrap_or_default();
    format!(
        "signed on as {person} with role {}{owners}, valid until {until}",
        token.role
    )
}
