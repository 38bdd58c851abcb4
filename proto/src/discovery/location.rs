//! The place on Earth that a node declares in its record.

use core::f64::consts::FRAC_PI_2;

/// Coordinates are stored in these parts of a degree, which are about a centimetre.
const PARTS: f64 = 1e7;
/// The mean radius of the Earth, in metres.
const EARTH_RADIUS: f64 = 6_371_009.0;

/// A latitude and a longitude. Each node declares its own, and nothing verifies it.
#[derive(Clone, Copy, derive_more::Debug, PartialEq, Eq, Hash)]
#[debug("Location({:?}, {:?})", self.latitude(), self.longitude())]
pub struct Location {
    latitude: i32,
    longitude: i32,
}

/// The error returned for coordinates that are not on Earth.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[error(
    "({latitude}, {longitude}) is not a location: the latitude must be from -90 to 90 degrees, and \
     the longitude from -180 to 180"
)]
pub struct InvalidLocation {
    latitude: f64,
    longitude: f64,
}

impl Location {
    /// Creates a location from degrees north and east.
    ///
    /// # Errors
    /// Returns [`InvalidLocation`] unless the latitude is within ±90 and the longitude within ±180.
    pub fn new(latitude: f64, longitude: f64) -> Result<Self, InvalidLocation> {
        if !(-90.0..=90.0).contains(&latitude) || !(-180.0..=180.0).contains(&longitude) {
            return Err(InvalidLocation { latitude, longitude });
        }
        let parts = |degrees: f64| (degrees * PARTS + 0.5_f64.copysign(degrees)) as i32;
        Ok(Self { latitude: parts(latitude), longitude: parts(longitude) })
    }

    /// Returns the degrees north of the equator.
    #[must_use]
    pub fn latitude(self) -> f64 {
        f64::from(self.latitude) / PARTS
    }

    /// Returns the degrees east of Greenwich.
    #[must_use]
    pub fn longitude(self) -> f64 {
        f64::from(self.longitude) / PARTS
    }

    /// Returns the great-circle distance to another location, in metres.
    #[must_use]
    pub fn meters_to(self, other: Self) -> f64 {
        let cos = |degrees: f64| sin(FRAC_PI_2 - degrees.abs().to_radians());
        let north = haversine((self.latitude() - other.latitude()).to_radians());
        let east = haversine((self.longitude() - other.longitude()).to_radians());
        EARTH_RADIUS
            * inverse_haversine(north + cos(self.latitude()) * cos(other.latitude()) * east)
    }

    pub(super) fn to_bytes(self) -> [u8; 8] {
        let ([a, b, c, d], [e, f, g, h]) =
            (self.latitude.to_le_bytes(), self.longitude.to_le_bytes());
        [a, b, c, d, e, f, g, h]
    }

    /// Decodes a peer's location, unless it is out of range.
    pub(super) fn from_bytes([a, b, c, d, e, f, g, h]: [u8; 8]) -> Option<Self> {
        let degrees = |bytes| f64::from(i32::from_le_bytes(bytes)) / PARTS;
        Self::new(degrees([a, b, c, d]), degrees([e, f, g, h])).ok()
    }
}

/// The sine of an angle within ±π, by its Taylor series, because `core` has no trigonometry.
fn sin(angle: f64) -> f64 {
    let mut term = angle;
    let mut sum = angle;
    for n in 1..14 {
        term *= -angle * angle / f64::from(2 * n * (2 * n + 1));
        sum += term;
    }
    sum
}

fn haversine(angle: f64) -> f64 {
    let sine = sin(angle / 2.0);
    sine * sine
}

/// Finds the angle from 0 to π that has this haversine, by bisection.
fn inverse_haversine(value: f64) -> f64 {
    let mut angle = 0.0;
    let mut step = FRAC_PI_2;
    for _ in 0..32 {
        if haversine(angle + step) <= value {
            angle += step;
        }
        step /= 2.0;
    }
    angle
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(latitude: f64, longitude: f64) -> Location {
        Location::new(latitude, longitude).unwrap()
    }

    #[test]
    fn pref_01_distances_follow_great_circles() {
        let degree = EARTH_RADIUS.to_radians();
        for (from, to, degrees) in [
            (at(52.5, 13.4), at(52.5, 13.4), 0.0),
            (at(10.0, 20.0), at(10.001, 20.0), 0.001),
            (at(0.0, 179.5), at(0.0, -179.5), 1.0),
            (at(80.0, -90.0), at(80.0, 90.0), 20.0),
            (at(90.0, 0.0), at(90.0, 77.0), 0.0),
            (at(0.0, 0.0), at(45.0, 45.0), 60.0),
            (at(-30.0, -60.0), at(30.0, 120.0), 180.0),
        ] {
            let meters = from.meters_to(to);
            assert!((meters - degrees * degree).abs() < 1.0, "{from:?} to {to:?}: {meters} m");
        }
    }

    #[test]
    fn disc_09_only_valid_coordinates_are_accepted() {
        for (latitude, longitude) in [(90.1, 0.0), (0.0, -180.1), (f64::NAN, 0.0)] {
            assert!(Location::new(latitude, longitude).is_err());
        }
        for location in [at(-90.0, 180.0), at(-33.868_819_7, 151.209_295_5)] {
            assert_eq!(Location::from_bytes(location.to_bytes()), Some(location));
        }
        assert_eq!(Location::from_bytes([0x7f; 8]), None);
    }
}
