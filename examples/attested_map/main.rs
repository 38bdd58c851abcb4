//! A map that only attested nodes can replicate. They publish snapshots of it to all other nodes.
//!
//! Run it in two or more terminals:
//!
//! ```text
//! cargo run --example attested-map --features tdx -- inside --collateral collateral.json
//! cargo run --example attested-map --features tdx -- outside --collateral collateral.json <what inside prints>
//! ```
//!
//! `inside` needs an Intel TDX machine, and `outside` runs anywhere. Without such a machine,
//! `--recorded DIRECTORY` simulates one. The directory must hold a recorded quote and its
//! collateral. The quote is verified as of the time at which that collateral was valid.

mod recorded_quote;

use std::{collections::BTreeMap, error::Error, io, path::PathBuf, sync::Arc, time::Duration};

use clap::{Args, Parser};
use mosaik::{
    discovery::Config,
    prelude::*,
    streams::{Replay, StreamKind},
    tdx::{Collaterals, Measurement, Measurements, MeasurementsCriteria, NetworkTdxExt},
    tickets::{Tdx, TicketValidator, WatchedFile},
};
use recorded_quote::Recorded;
use tokio::time::interval;

#[derive(Parser)]
enum Role {
    /// Writes to the map, inside a TDX machine
    Inside(Options),
    /// Prints the map; runs on any machine
    Outside(Options),
}

#[derive(Args)]
struct Options {
    /// Intel's collateral for the platform of the TDX machines
    #[arg(long, value_name = "FILE", required_unless_present = "recorded")]
    collateral: Option<PathBuf>,
    /// The firmware measurement that peers must have; `inside` always uses this machine's
    #[arg(long, value_name = "HEX")]
    mrtd: Option<Measurement>,
    /// The RTMR1 (kernel) that peers must have; `inside` always uses this machine's
    #[arg(long, value_name = "HEX")]
    rtmr1: Option<Measurement>,
    /// The RTMR2 (command line and initrd) that peers must have; likewise
    #[arg(long, value_name = "HEX")]
    rtmr2: Option<Measurement>,
    /// The MRCONFIGID (on dstack, the application) that peers must have; likewise
    #[arg(long, value_name = "HEX")]
    mrconfigid: Option<Measurement>,
    /// Simulate a TDX machine with a recorded quote, which is not secure
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["collateral", "mrtd", "rtmr1", "rtmr2", "mrconfigid"])]
    recorded: Option<PathBuf>,
}

/// A snapshot of the map, published to unattested nodes. A new consumer receives the latest one.
type Copy = BTreeMap<String, u64>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let logs = tracing_subscriber::EnvFilter::from_default_env();
    tracing_subscriber::fmt().with_env_filter(logs).with_writer(io::stderr).init();
    let role = Role::parse();
    let discovery = Config::builder().with_local_discovery(true);
    let network = Network::builder("attested-map").with_discovery(discovery).build().await?;
    let work = async {
        match &role {
            Role::Inside(options) => inside(&network, options).await,
            Role::Outside(options) => outside(&network, options).await,
        }
    };
    tokio::select! {
        result = work => result?,
        result = mosaik::stop_signal() => result?,
    }
    network.shutdown().await;
    Ok(())
}

/// Updates a counter in the map and publishes snapshots of the map.
async fn inside(network: &Network, options: &Options) -> Result<(), Box<dyn Error>> {
    let attested: Arc<dyn TicketValidator> = if let Some(folder) = &options.recorded {
        let recorded = Recorded::find(folder)?;
        network.discovery().add_ticket(recorded.ticket())?;
        Arc::new(recorded)
    } else {
        let machine = network.local().blocking(Measurements::local).await;
        let machine = machine
            .map_err(|error| format!("{error}; pass --recorded to simulate a TDX machine"))?;
        println!("this machine has --mrtd {} --rtmr1 {}", machine.mrtd(), machine.rtmr1());
        println!("  --rtmr2 {} --mrconfigid {}", machine.rtmr2(), machine.mrconfigid());
        let image = MeasurementsCriteria::default()
            .require_mrtd(machine.mrtd())
            .require_rtmr1(machine.rtmr1())
            .require_rtmr2(machine.rtmr2())
            .require_mrconfigid(machine.mrconfigid());
        tokio::spawn(network.tdx().keep_ticket());
        Arc::new(validator(network, options, image)?)
    };
    let config = CollectionConfig::default().require_ticket(Arc::clone(&attested));
    let map = Map::<String, u64>::new_with_config(network, "attested", config);
    let copies = network.streams().producer::<Copy>().with_stream_id("copies");
    let copies = copies.with_kind(StreamKind::Lossy).build()?;
    map.when().online().await;
    let me = format!("{}", network.local().id());
    let mut clock = interval(Duration::from_secs(1));
    loop {
        clock.tick().await;
        let count = map.get(&me).unwrap_or(0) + 1;
        map.insert(me.clone(), count).await?;
        _ = copies.try_send(map.iter().collect());
        println!("{count} in a map of {}", map.len());
    }
}

/// Prints the snapshots that attested nodes publish.
async fn outside(network: &Network, options: &Options) -> Result<(), Box<dyn Error>> {
    let attested: Arc<dyn TicketValidator> = match (&options.recorded, options.mrtd) {
        (Some(folder), _) => Arc::new(Recorded::find(folder)?),
        (None, Some(mrtd)) => Arc::new(validator(network, options, image(options, mrtd))?),
        (None, None) => {
            return Err("--mrtd is required: it names the firmware of trusted machines".into());
        }
    };
    let copies =
        network.streams().consumer::<Copy>().with_stream_id("copies").require_ticket(attested);
    let mut copies = copies.with_replay(Replay::Last(1)).build();
    println!("waiting for an attested node");
    while let Some(copy) = copies.next().await {
        println!("{copy:?}");
    }
    Ok(())
}

/// Returns the image that the options name. MRTD alone admits any software on that firmware.
fn image(options: &Options, mrtd: Measurement) -> MeasurementsCriteria {
    let image = MeasurementsCriteria::default().require_mrtd(mrtd);
    let image = options.rtmr1.map_or(image, |kernel| image.require_rtmr1(kernel));
    let image = options.rtmr2.map_or(image, |initrd| image.require_rtmr2(initrd));
    options.mrconfigid.map_or(image, |application| image.require_mrconfigid(application))
}

/// Returns a validator that accepts TDX machines with the given image. The collateral file is
/// reloaded when it changes.
fn validator(
    network: &Network,
    options: &Options,
    image: MeasurementsCriteria,
) -> Result<Tdx, Box<dyn Error>> {
    let file = options.collateral.as_ref().ok_or("--collateral is required")?;
    let collaterals = Collaterals::new();
    tokio::spawn(WatchedFile::collateral(file, &collaterals)?.watch(network));
    Ok(Tdx::baseline(image).with_collaterals(collaterals))
}
