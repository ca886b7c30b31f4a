use crate::context::Context;
use crate::duration;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text::Align;
use chinwag_api::{
    Catalog, CheckDefinition, Exit, Failure, HealthStatus, Instance, Kind, Probe, Registration,
};
use chinwag_base::key::printable;
use clap::builder::NonEmptyStringValueParser;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;

/// List, add and remove services
///
/// Each member registers its own services, and runs their health checks. The list has the services of all
/// members, with the addresses at which this machine reaches them.
/// Exits with 1 if NAME has no passing instance.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag services add web --port 8080 --check tcp
  chinwag services
  chinwag services web  # exits with 1 unless an instance is passing")]
pub(crate) struct ServicesArgs {
    /// Only the instances of this service
    #[arg(value_name = "NAME")]
    service: Option<String>,
    #[command(subcommand)]
    command: Option<ServicesCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum ServicesCommand {
    Add(AddArgs),
    Rm(RmArgs),
}

/// Register a service of this machine
///
/// The service stays registered across restarts. Repeating the command with the same id replaces it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag services add web --port 8080 --check http://127.0.0.1:8080/health
  chinwag services add db --port 5432 --check tcp --tag primary")]
struct AddArgs {
    /// The name by which clients find the service: letters, digits, `-` and `_`
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    service: String,
    /// The port on which the service listens
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// An id, to tell several instances on this machine apart [default: NAME]
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// The service's address, such as that of a VPN [default: where each member reaches this machine]
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// Tag the service, for example traefik.enable=true; may be repeated
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
    /// Give the service a named value; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_meta)]
    meta: Vec<(String, String)>,
    /// Check the service: an http:// URL that must answer with 2xx, or `tcp` to connect to its port;
    /// may be repeated
    #[arg(long = "check", value_name = "URL|tcp")]
    checks: Vec<String>,
    /// The time between two checks, at least 1s
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration::parse, requires = "checks")]
    every: Duration,
}

/// Remove a service of this machine
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag services rm web")]
struct RmArgs {
    /// The service's id, which is its name unless it was added with --id
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    id: String,
}

/// The time for the connection that tests a new service's address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

const COLUMNS: [(&str, Align); 5] = [
    ("SERVICE", Align::Left),
    ("MEMBER", Align::Left),
    ("ADDRESS", Align::Left),
    ("STATUS", Align::Left),
    ("WHY", Align::Left),
];

impl ServicesArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        match (self.service, self.command) {
            (name, None) => list(context, name.as_deref()).await,
            (None, Some(ServicesCommand::Add(args))) => args.run(context).await,
            (None, Some(ServicesCommand::Rm(args))) => args.run(context).await,
            (Some(name), Some(_)) => {
                let message = format!("unexpected argument {} before `add` or `rm`", printable(&name));
                Err(Failure::new(Kind::BadRequest, message).hint("chinwag services --help").into())
            }
        }
    }
}

async fn list(context: &mut Context, name: Option<&str>) -> Result<Exit, Abort> {
    let mut catalog = context.client()?.services().await?;
    if let Some(name) = name {
        catalog.instances = catalog.instances_of(name).cloned().collect();
    }
    let is_passing = catalog.instances.iter().any(|instance| instance.status == HealthStatus::Passing);
    if !context.out.json(&catalog)? {
        print_table(context, &catalog, name)?;
    }
    Ok(if name.is_none() || is_passing { Exit::Yes } else { Exit::No })
}

fn print_table(context: &mut Context, catalog: &Catalog, name: Option<&str>) -> std::io::Result<()> {
    if catalog.instances.is_empty() {
        let hint = context.out.localize_hint("chinwag services add NAME --port PORT");
        return context.out.note(&match name {
            Some(name) => format!("No member has a service named {}.", printable(name)),
            None => format!("No services yet. Register one: {hint}"),
        });
    }
    let rows: Vec<Vec<String>> = catalog.instances.iter().map(row).collect();
    context.out.table(&COLUMNS, &rows, |index| match catalog.instances[index].status {
        HealthStatus::Passing => None,
        HealthStatus::Warning => Some(Tone::Warning),
        HealthStatus::Critical => Some(Tone::Bad),
    })
}

fn row(instance: &Instance) -> Vec<String> {
    let problem = instance.problem().unwrap_or_default();
    [
        label(instance).as_str(),
        instance.member.as_str(),
        endpoint(instance).as_str(),
        instance.status.as_str(),
        problem,
    ]
    .map(|text: &str| printable(text).into_owned())
    .into()
}

/// The service's name, and its id if that differs.
fn label(Instance { service, .. }: &Instance) -> String {
    if service.id == service.name {
        service.name.clone()
    } else {
        format!("{} ({})", service.name, service.id)
    }
}

fn endpoint(instance: &Instance) -> String {
    match instance.service.port {
        0 => instance.address.to_string(),
        port => SocketAddr::new(instance.address, port).to_string(),
    }
}

impl AddArgs {
    async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let id = self.id.clone().unwrap_or_else(|| self.service.clone());
        let registration = self.into_registration();
        let instance = context.client()?.register_service(&id, &registration).await?;
        context.out.on_stored();
        if !context.out.json(&instance)? {
            let problem = instance.problem().map(|why| format!(": {why}")).unwrap_or_default();
            let unchecked = if registration.checks.is_empty() { " · no check" } else { "" };
            let line = format!(
                "{} registered at {} · {}{problem}{unchecked}",
                label(&instance),
                endpoint(&instance),
                instance.status
            );
            context.out.line(&printable(&line))?;
        }

        let at = SocketAddr::new(instance.address, registration.port);
        if !registration.checks.is_empty()
            && registration.port != 0
            && instance.status == HealthStatus::Passing
            && !matches!(tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(at)).await, Ok(Ok(_)))
        {
            let sign = context.out.paint_message(Tone::Warning, "!");
            let cure = "other members can't reach a service that listens only on loopback";
            context.out.note(&format!("{sign} the check passes, but nothing listens at {at}; {cure}"))?;
        }
        Ok(Exit::Yes)
    }

    fn into_registration(self) -> Registration {
        let interval_ms = duration::to_ms(self.every);
        let probe = |check: String| match check.to_ascii_lowercase().as_str() {
            "tcp" => Probe::Tcp { address: String::new(), interval_ms, timeout_ms: None },
            _ => Probe::Http {
                url: check,
                method: None,
                headers: BTreeMap::new(),
                body: String::new(),
                interval_ms,
                timeout_ms: None,
            },
        };

        Registration {
            name: self.service,
            port: self.port,
            address: self.address,
            tags: self.tags,
            meta: self.meta.into_iter().collect(),
            checks: self.checks.into_iter().map(probe).map(CheckDefinition::new).collect(),
            ..Registration::default()
        }
    }
}

impl RmArgs {
    async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let removed = context.client()?.deregister_service(&self.id).await?;
        context.out.on_stored();
        if !context.out.json(&removed)? {
            context.out.line(&format!("{} removed", printable(&removed.id)))?;
        }
        Ok(Exit::Yes)
    }
}

fn parse_meta(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE, such as version=2".into()),
    }
}
