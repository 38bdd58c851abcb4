//! The cost of validating a TDX quote, for the first time and from the cache.
//!
//! `cargo bench --bench quotes [-- REGEX]`
//!
//! The quote comes from simulated hardware (`mosaik_fixtures::tdx`), but has as many signatures and
//! certificates as a real one. If `MOSAIK_TDX_FIXTURES` names a directory with the samples of
//! `dcap-qvl` in `phala/`, a real quote is measured too. Its revocation and TCB lists are longer.

use std::{env, fs, hint::black_box, path::PathBuf, process::ExitCode, time::Duration};

use mosaik_bench_support::timing::Timer;
use mosaik_fixtures::tdx::{DAY, Machine, Maker, NOW, Published};
use mosaik_proto::{
    NetworkId,
    crypto::SecretKey,
    discovery::LocalEntry,
    tickets::{Expiration, Ticket, TicketValidator},
    time::UnixMillis,
};
use mosaik_tee::tdx::{Collateral, MeasurementsCriteria, Policy, Quote, Tdx, TdxTicket, Verifier};

/// The time limits for a new quote and for a cached one, in microseconds.
const VERIFY: f64 = 600.0;
const CACHED: f64 = 1.0;

fn main() -> ExitCode {
    let (mut timer, mut exit) = (Timer::from_args(100, Duration::from_secs(1)), ExitCode::SUCCESS);
    let mut time = |name: &str, limit: f64, accept: &dyn Fn() -> bool| {
        let name = format!("ticket/tdx/{name}");
        let timing = timer.time(&name, 1, |bencher| bencher.iter(|| assert!(accept())));
        let Some(timing) = timing else { return };
        println!("RESULT name={name} ours={:.3} unit=us limit={limit}", timing.median / 1e3);
        if timing.fastest / 1e3 > limit {
            println!("# {name}: even the fastest sample exceeds the limit of {limit} us");
            exit = ExitCode::FAILURE;
        }
    };
    let maker = Maker::default();
    let collateral = Collateral::parse(&maker.collateral(&Published::default()));
    let collateral = collateral.expect("valid collateral");
    let verifier = Verifier::new(Policy::default(), collateral.into()).trusting_root(maker.root());

    let now = UnixMillis(NOW * 1_000);
    let key = SecretKey::from_bytes(&[1; 32]);
    let peer = LocalEntry::new(NetworkId::from("bench"), key, now).signed().entry().clone();
    let until = Expiration::at(UnixMillis((NOW + DAY) * 1_000));
    let report_data = TdxTicket::report_data(&peer.id(), peer.network_id(), now, until);
    let machine = Machine { report_data, ..Machine::default() };
    let quote = maker.quote(&machine);
    let ticket = TdxTicket::new(Quote::parse(&quote).expect("a well-formed quote"), now, until);
    let ticket = Ticket::from(&ticket);

    time("verify", VERIFY, &|| verifier.verify(black_box(&quote), now).is_ok());
    let image = MeasurementsCriteria::new().require_mrtd(machine.mrtd);
    let tdx = Tdx::baseline(image).with_verifier(verifier);
    time("cached", CACHED, &|| tdx.judge(black_box(&ticket.data), &peer, now).is_ok());

    if let Some(folder) = env::var_os("MOSAIK_TDX_FIXTURES").map(PathBuf::from) {
        let collateral = fs::read_to_string(folder.join("phala/tdx_quote_collateral.json"));
        let collateral = Collateral::parse(&collateral.expect("the sample collateral exists"));
        let verifier =
            Verifier::new(Policy::default(), collateral.expect("valid collateral").into());
        let quote = fs::read(folder.join("phala/tdx_quote")).expect("the sample quote exists");
        let now = UnixMillis(1_751_624_190_000);
        time("verify-genuine", VERIFY, &|| verifier.verify(black_box(&quote), now).is_ok());
    }
    exit
}
