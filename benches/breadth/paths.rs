//! Runs the operation of a case through Rust, the JSON client, HTTP and the CLI.

use std::{
    cell::{Cell, RefCell},
    fs::{self, File},
    net::SocketAddr,
    path::PathBuf,
    process::{self, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures::TryStreamExt;
use mosaik::{
    Network,
    collections::Store,
    json::{Api, Audience, Client},
};
use mosaik_bench_support::{
    connection::{Connection, TOKEN},
    program::program,
};
use mosaik_testkit::{Process, TempDir};
use serde_json::Value;
use tokio::{task, time::sleep};

use crate::scene::{Case, Scene, Subject};

/// The longest measurement. It is that of an operation that mostly waits.
const TIME_MAX: Duration = Duration::from_millis(3_400);
/// The size up to which a response is parsed for the next request.
const PARSED_BYTES: usize = 1_024;
/// The unit of the times in `/proc/PID/stat`.
const TICK: Duration = Duration::from_millis(10);

/// The microseconds per unit on each path, in the order of the table.
pub(crate) type Costs = [Option<f64>; 4];

pub(crate) struct Measurement {
    pub(crate) costs: Costs,
    /// The requests for each unit.
    pub(crate) requests: f64,
    /// The microseconds per unit in which `serde_json` reads the requests and their responses.
    pub(crate) parsing: f64,
}

/// The nodes and the processes that all cases share.
pub(crate) struct Paths {
    service: Network,
    tool: Network,
    client: Client,
    cli: Cli,
    http: SocketAddr,
    gateway: Process,
    /// Numbers the scenes and the runs of operations.
    next: Cell<usize>,
}

struct Cli {
    program: PathBuf,
    network: String,
    seed: String,
    dir: TempDir,
}

impl Paths {
    pub(crate) async fn start() -> Result<Self> {
        let network = format!("breadth-{}", process::id());
        let builder = || Network::builder(network.as_str()).with_addresses(([127, 0, 0, 1], 0));
        let service = builder().with_solo_bootstrap(true).build().await?;
        let tool = builder().with_bootstrap(service.local().addr()).build().await?;
        let seed = service.local().addr().to_string();
        let cli = Cli { program: program()?, network, seed, dir: TempDir::new() };
        cli.dir.write("token", TOKEN);
        let mut command =
            cli.command(&["http", "--listen", "127.0.0.1:0", "--token-file", "token"]);
        let gateway = Process::start("http", &mut command);
        let listening = move || (gateway.wait_for_line("http://"), gateway);
        let (line, gateway) = task::spawn_blocking(listening).await?;
        let address = line.split("http://").nth(1).and_then(|it| it.split([' ', '/']).next());
        let http = address.context("no address")?.parse()?;
        Ok(Self {
            client: Client::new(&tool),
            service,
            tool,
            cli,
            http,
            gateway,
            next: Cell::new(0),
        })
    }

    pub(crate) async fn measure(
        &self,
        case: &Case,
        size: usize,
        time: Duration,
    ) -> Result<Measurement> {
        let name = format!("subject-{}", self.number());
        let store = <Store>::new(&self.service, name.as_str());
        store.when().online().await;
        let scene = Scene {
            network: (*self.service).clone(),
            other: (*self.tool).clone(),
            store: store.clone(),
            size,
            name,
            http: self.http,
            tasks: RefCell::default(),
        };
        let mut subject = (case.prepare)(&scene).await?;
        // Otherwise the snapshot of the whole content could fall into one short measurement.
        store.counter("written").add(1).await?;
        store.compact().await?;
        self.serve(&scene, &mut subject).await?;
        let mut costs = Costs::default();
        costs[0] = Some(self.time(time, async |number| (subject.rust)(number).await).await?);
        let mut parsing = 0.0;
        if !subject.requests.is_empty() {
            parsing = self.parsing(&scene.name, &subject, time).await?;
            costs[1] = Some(self.through_client(&scene.name, &subject, time).await?);
            costs[2] = Some(self.through_http(&scene.name, &subject, time).await?);
            costs[3] = Some(self.through_cli(&scene.name, &subject, time).await?);
        }
        scene.tasks.take().shutdown().await;
        store.delete().await?;
        let units = subject.units as f64;
        let costs = costs.map(|cost| Some(cost? / units));
        let requests = subject.requests.len() as f64 / units;
        Ok(Measurement { costs, requests, parsing: parsing / units })
    }

    async fn serve(&self, scene: &Scene, subject: &mut Subject) -> Result<()> {
        let Some(resource) = subject.resource.take() else { return Ok(()) };
        let api = Api::new(&self.service).readers(Audience::anybody()).writers(Audience::anybody());
        scene.spawn(api.with(&scene.name, resource).serve()?);
        // A new name is unknown until the service's record has arrived.
        while self.client.kind(&scene.name).await.is_err() {
            sleep(TICK).await;
        }
        let mut connection = Connection::open(self.http, Some(TOKEN)).await?;
        let path = format!("/v1/{}/txn", scene.name);
        while connection.post(&path, "").await.is_err_and(|it| it.to_string().contains(" 404")) {
            sleep(TICK).await;
            connection = Connection::open(self.http, Some(TOKEN)).await?;
        }
        if let Some((operation, arguments)) = subject.open {
            for number in 0..scene.size {
                scene.keep_open(operation, &arguments(number));
                sleep(Duration::from_millis(1)).await;
            }
            sleep(30 * TICK).await;
        }
        Ok(())
    }

    /// Times what any path has to do with the text of a bulk operation.
    async fn parsing(&self, name: &str, subject: &Subject, time: Duration) -> Result<f64> {
        let Some((operation, arguments)) = subject.bulk_request() else { return Ok(0.0) };
        let response = self.client.request(name, operation, &arguments).await?;
        let mut texts: Vec<String> = response.try_collect().await?;
        texts.push(arguments);
        let parse = |text: &String| serde_json::from_str::<Value>(text).map(drop);
        self.time(time, async |_| Ok(texts.iter().try_for_each(parse)?)).await
    }

    async fn through_client(&self, name: &str, subject: &Subject, time: Duration) -> Result<f64> {
        let send = async |operation: &str, arguments: String| {
            Ok(self.client.request(name, operation, &arguments).await?.try_collect().await?)
        };
        self.time_requests(subject, time, send).await
    }

    async fn through_http(&self, name: &str, subject: &Subject, time: Duration) -> Result<f64> {
        let mut connection = Connection::open(self.http, Some(TOKEN)).await?;
        let send = async |operation: &str, arguments: String| {
            connection.post(&format!("/v1/{name}/{operation}"), &arguments).await
        };
        self.time_requests(subject, time, send).await
    }

    async fn through_cli(&self, name: &str, subject: &Subject, time: Duration) -> Result<f64> {
        if let Some((command, input)) = &subject.command {
            return self
                .time(time, async |_| self.cli.run(&[command, name], input).await.map(drop))
                .await;
        }
        let send = async |operation: &str, arguments: String| {
            self.cli.run(&["request", name, operation, "-"], &arguments).await
        };
        self.time_requests(subject, time, send).await
    }

    async fn time_requests(
        &self,
        subject: &Subject,
        time: Duration,
        mut send: impl AsyncFnMut(&str, String) -> Result<String>,
    ) -> Result<f64> {
        // Building these arguments can cost more than the request.
        if let Some((operation, arguments)) = subject.bulk_request() {
            return self
                .time(time, async |_| send(operation, arguments.clone()).await.map(drop))
                .await;
        }
        let operation = async |number| {
            let mut previous = Value::Null;
            for (operation, arguments) in &subject.requests {
                let response = send(operation, arguments(number, &previous).to_string()).await?;
                let short = if response.len() <= PARSED_BYTES { response.as_str() } else { "" };
                previous = serde_json::from_str(short).unwrap_or_default();
            }
            Ok(())
        };
        self.time(time, operation).await
    }

    /// Repeats an operation until it has taken this much processor time. Returns microseconds.
    async fn time(
        &self,
        time: Duration,
        mut operation: impl AsyncFnMut(usize) -> Result<()>,
    ) -> Result<f64> {
        // The first run may open a connection or build an index.
        operation(self.number()).await?;
        let began = Instant::now();
        let before = self.processor_time()?;
        let mut runs = 0;
        loop {
            for _ in 0..=runs / 4 {
                operation(self.number()).await?;
                runs += 1;
            }
            task::yield_now().await;
            let used = self.processor_time()?.saturating_sub(before);
            if used >= time || began.elapsed() >= TIME_MAX {
                return Ok(used.as_secs_f64() * 1e6 / f64::from(runs));
            }
        }
    }

    /// Returns the time of this process, of the commands that have ended, and of the HTTP server.
    fn processor_time(&self) -> Result<Duration> {
        let mut ticks = 0;
        for pid in [process::id(), self.gateway.pid()] {
            let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
            let (_, fields) = stat.rsplit_once(')').context("no name in the status")?;
            for field in fields.split_whitespace().skip(11).take(4) {
                ticks += field.parse::<u32>()?;
            }
        }
        Ok(TICK * ticks)
    }

    fn number(&self) -> usize {
        self.next.replace(self.next.get() + 1)
    }
}

impl Cli {
    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(words).current_dir(self.dir.path());
        command.env("MOSAIK_NETWORK", &self.network).env("MOSAIK_BOOTSTRAP", &self.seed);
        command
    }

    /// Runs a command whose input is a file, and returns its output.
    async fn run(&self, words: &[&str], input: &str) -> Result<String> {
        self.dir.write("input", input);
        let mut command = self.command(words);
        command.stdin(File::open(self.dir.path().join("input"))?).stderr(Stdio::piped());
        let output = task::spawn_blocking(move || command.output()).await??;
        ensure!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }
}
