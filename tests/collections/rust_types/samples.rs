//! Types whose `Eq` and `Ord` are, or are not, those of their encoding.

use std::{
    cmp::{Ordering, Reverse},
    collections::HashSet,
    hash::{Hash, Hasher},
    path::PathBuf,
    time::{Duration, SystemTime},
};

use chrono::{DateTime, FixedOffset, Utc};
use mosaik::Cbor;
use serde::{Deserialize, Serialize};

/// Defines a newtype that is compared and hashed by what it means.
macro_rules! compared_by {
    ($name:ident($inner:ty), $meaning:ty, $of:expr) => {
        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub(super) struct $name($inner);

        impl $name {
            fn meaning(&self) -> $meaning {
                let of: fn(&$inner) -> $meaning = $of;
                of(&self.0)
            }
        }

        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                self.meaning() == other.meaning()
            }
        }

        impl Eq for $name {}

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl Ord for $name {
            fn cmp(&self, other: &Self) -> Ordering {
                self.meaning().cmp(&other.meaning())
            }
        }

        impl Hash for $name {
            fn hash<H: Hasher>(&self, state: &mut H) {
                self.meaning().hash(state);
            }
        }
    };
}

compared_by!(Caseless(String), String, |text| text.to_lowercase());
compared_by!(Decimal(String), Option<i64>, |text| Some((text.parse::<f64>().ok()? * 1e6) as i64));
compared_by!(Version(String), Vec<Option<u32>>, |text| text
    .split('.')
    .map(|it| it.parse().ok())
    .collect());
compared_by!(Float(f64), i64, |number| {
    let bits = (number + 0.0).to_bits().cast_signed();
    if bits < 0 { bits ^ i64::MAX } else { bits }
});
compared_by!(Tags(HashSet<u8>), Vec<u8>, |tags| (0..=255).filter(|it| tags.contains(it)).collect());

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) enum Side {
    Buy(u64),
    #[serde(skip)]
    #[expect(dead_code, reason = "it only shifts the later variants")]
    Draft,
    Sell(u64),
    Cancel(u64),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Row {
    id: u64,
    #[serde(flatten)]
    inner: Inner,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct Inner {
    name: String,
}

/// One type for all of them, because each collection is compiled again for each key type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) enum Sample {
    Derived { id: i16, name: String },
    Uuid([u8; 16]),
    SystemTime(SystemTime),
    Options(Option<Option<u64>>),
    Zoned(DateTime<FixedOffset>),
    Path(PathBuf),
    Reverse(Reverse<u64>),
    Caseless(Caseless),
    Decimal(Decimal),
    Version(Version),
    Float(Float),
    Flattened(Cbor<Row>),
    CborOptions(Cbor<Option<Option<u64>>>),
    Side(Side),
    Tags(Tags),
}

/// Where the values of a type must be accepted. They may be refused elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(super) enum Accepted {
    Nowhere,
    AsKey,
    Everywhere,
}

/// Makes a value from a number below [`VALUES`].
pub(super) type Make<K> = fn(u64) -> K;

pub(super) const VALUES: u64 = 24;

pub(super) const TABLE: [(Accepted, Make<Sample>); 15] = [
    (Accepted::Everywhere, |n| Sample::Derived { id: n as i16 % 5 - 2, name: n.to_string() }),
    (Accepted::Everywhere, |n| Sample::Uuid((u128::from(n) << (5 * n)).to_be_bytes())),
    (Accepted::Everywhere, |n| {
        Sample::SystemTime(SystemTime::UNIX_EPOCH + Duration::from_millis(250 * n))
    }),
    (Accepted::Everywhere, |n| Sample::Options(options(n))),
    (Accepted::AsKey, |n| {
        let zone = FixedOffset::east_opt(3_600 * (n % 3) as i32).expect("a valid offset");
        Sample::Zoned(time(250 * (n / 3)).with_timezone(&zone))
    }),
    (Accepted::AsKey, |n| {
        Sample::Path(
            format!("a{}{}", pick(n, ["/", "-", "//"]), pick(n / 3, ["", "b", "b/", "c"])).into(),
        )
    }),
    (Accepted::AsKey, |n| Sample::Reverse(Reverse(n))),
    (Accepted::AsKey, |n| {
        Sample::Caseless(Caseless(pick(n, ["al", "AL", "Bo", "bO", "cy", "Di"]).into()))
    }),
    (Accepted::AsKey, |n| {
        Sample::Decimal(Decimal(format!("{}{}", 7 + n / 4, pick(n, ["", ".0", ".5", ".50"]))))
    }),
    (Accepted::AsKey, |n| Sample::Version(Version(format!("1.{}.{}", 7 + n / 4, n % 4)))),
    (Accepted::AsKey, |n| {
        Sample::Float(Float(pick(n, [0.0, -0.0, 1.5, -2.0, f64::INFINITY, 1e-9])))
    }),
    (Accepted::AsKey, |n| {
        Sample::Flattened(Cbor(Row { id: n % 4, inner: Inner { name: n.to_string() } }))
    }),
    (Accepted::Nowhere, |n| Sample::CborOptions(Cbor(options(n)))),
    (Accepted::Nowhere, |n| Sample::Side(pick(n, [Side::Buy, Side::Sell, Side::Cancel])(n / 3))),
    (Accepted::Nowhere, |n| Sample::Tags(Tags((0..n as u8 % 6).collect()))),
];

pub(super) fn time(millis: u64) -> DateTime<Utc> {
    DateTime::from_timestamp_millis(1_800_000_000_000 + millis.cast_signed()).expect("in range")
}

/// Includes the years that are written with a sign.
pub(super) fn any_time(n: u64) -> DateTime<Utc> {
    [DateTime::<Utc>::MIN_UTC, DateTime::<Utc>::MAX_UTC]
        .get(n as usize)
        .copied()
        .unwrap_or_else(|| time(250 * n))
}

fn options(n: u64) -> Option<Option<u64>> {
    pick(n, [None, Some(None), Some(Some(n))])
}

fn pick<T: Copy, const N: usize>(n: u64, from: [T; N]) -> T {
    from[n as usize % N]
}
