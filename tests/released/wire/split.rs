//! Split brain between a released cluster and a current one: exactly one continues.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

use crate::{Failure, TIMEOUT, member::Member};

/// One side of a split brain.
#[derive(Clone, Copy, Debug)]
struct Side {
    released: bool,
    voters: u8,
    writes: u8,
}

/// Voters and writes of the older and of the younger cluster. Each version takes each side once.
const CASES: [[(u8, u8); 2]; 4] =
    [[(3, 1), (2, 9)], [(2, 9), (3, 1)], [(1, 1), (1, 9)], [(1, 9), (2, 1)]];

struct Cluster {
    side: Side,
    members: Vec<Member>,
    sum: i64,
}

pub fn run(old: &Path, new: &Path) -> Result<(), Failure> {
    let side = |released, (voters, writes)| Side { released, voters, writes };
    let check = |case: usize| {
        let ([older, younger], released) = (CASES[case / 2], case % 2 == 0);
        let sides = [side(released, older), side(!released, younger)];
        let start = |side: Side, first| {
            let program = if side.released { old } else { new };
            Cluster::start(program, &format!("split-{case}"), side, first)
        };
        meet([start(sides[0], 0)?, start(sides[1], 10)?])
            .map_err(|error| Failure::from(format!("{sides:?}: {error}")))
    };
    thread::scope(|scope| {
        let cases = (0..2 * CASES.len()).map(|case| scope.spawn(move || check(case)));
        cases.collect::<Vec<_>>().into_iter().try_for_each(|case| case.join().expect("no panic"))
    })?;
    println!("exactly one continued in every case");
    Ok(())
}

fn meet([mut winner, mut loser]: [Cluster; 2]) -> Result<(), Failure> {
    let address = winner.members[0].ask("address")?;
    Member::all(&mut loser.members, &format!("dial {address}"))?;
    let begin = Instant::now();
    while !loser.is_stopped()? {
        if begin.elapsed() > *TIMEOUT {
            return Err("neither cluster stopped".into());
        }
        std::mem::swap(&mut winner, &mut loser);
        thread::sleep(Duration::from_millis(20));
    }
    winner.write_everywhere()?;
    for member in &mut loser.members {
        let result = member.ask("write")?;
        if !result.starts_with("Err") {
            return Err(format!("the stopped cluster did not reject a write: {result}").into());
        }
    }
    // A late decision to stop must not follow from the loser's last messages either.
    loser.members.into_iter().try_for_each(Member::stop)?;
    winner.write_everywhere()?;
    println!("{:?} continued, {:?} stopped", winner.side, loser.side);
    Ok(())
}

impl Cluster {
    /// Bootstraps a cluster whose members are numbered from `first`.
    fn start(program: &Path, network: &str, side: Side, first: u8) -> Result<Self, Failure> {
        let start = |n| Member::start(program, network, first + n, Some(side.voters));
        let mut members = (0..side.voters).map(start).collect::<Result<Vec<_>, _>>()?;
        let address = members[0].ask("address")?;
        Member::all(&mut members[1..], &format!("dial {address}"))?;
        let mut sum = 0;
        (0..side.writes).try_for_each(|_| members[0].add(1, &mut sum))?;
        Member::all(&mut members, &format!("voters {}", side.voters))?;
        Ok(Self { side, members, sum })
    }

    fn is_stopped(&mut self) -> Result<bool, Failure> {
        Ok(self.members[0].ask("blocked")?.starts_with("Some(Stopped"))
    }

    fn write_everywhere(&mut self) -> Result<(), Failure> {
        self.members.iter_mut().try_for_each(|member| member.add(100, &mut self.sum))
    }
}
