//! The fields that identify a trust domain besides its registers: their options and their output.

use clap::Args;
use mosaik_tee::tdx::{Measurements, MeasurementsCriteria};

use crate::{
    input::is_blank,
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
pub(super) struct Identity {
    /// Expected MRCONFIGID (set by the host; on dstack, the application)
    #[arg(long, alias = "mr-config-id", value_name = "HEX", value_parser = digits::<48>)]
    #[arg(restriction = Empty::Refused)]
    mrconfigid: Option<[u8; 48]>,
    /// Expected MROWNER (set by the host)
    #[arg(long, alias = "mr-owner", value_name = "HEX", value_parser = digits::<48>)]
    #[arg(restriction = Empty::Refused)]
    mrowner: Option<[u8; 48]>,
    /// Expected MROWNERCONFIG (set by the host)
    #[arg(long, alias = "mr-owner-config", value_name = "HEX", value_parser = digits::<48>)]
    #[arg(restriction = Empty::Refused)]
    mrownerconfig: Option<[u8; 48]>,
    /// Expected MRSEAM (the TDX module)
    #[arg(long, aliases = ["mr-seam", "module"], value_name = "HEX", value_parser = digits::<48>)]
    #[arg(restriction = Empty::Refused)]
    mrseam: Option<[u8; 48]>,
    /// Expected MRSIGNERSEAM (the TDX module's signer; zero for Intel)
    #[arg(long, alias = "mr-signer-seam", value_name = "HEX", value_parser = digits::<48>)]
    #[arg(restriction = Empty::Refused)]
    mrsignerseam: Option<[u8; 48]>,
    /// Expected MRSERVICETD (zero in every valid quote)
    #[arg(long, alias = "mr-service-td", value_name = "HEX", value_parser = digits::<48>)]
    #[arg(restriction = Empty::Refused)]
    mrservicetd: Option<[u8; 48]>,
    /// Expected TDATTRIBUTES, as `inspect` prints it
    #[arg(long, alias = "td-attributes", value_name = "HEX", value_parser = digits::<8>)]
    #[arg(restriction = Empty::Refused)]
    tdattributes: Option<[u8; 8]>,
    /// Expected XFAM (CPU features), as `inspect` prints it
    #[arg(long, value_name = "HEX", value_parser = digits::<8>)]
    #[arg(restriction = Empty::Refused)]
    xfam: Option<[u8; 8]>,
}

/// Calls a builder's setter if there is a value for it.
fn with<B, T>(builder: B, value: Option<T>, set: impl FnOnce(B, T) -> B) -> B {
    match value {
        Some(value) => set(builder, value),
        None => builder,
    }
}

impl Identity {
    /// Adds the expected values to `image`.
    pub(super) fn require(&self, image: MeasurementsCriteria) -> MeasurementsCriteria {
        let bits = |bytes: Option<[u8; 8]>| bytes.map(u64::from_le_bytes);
        let image = with(image, self.mrconfigid, MeasurementsCriteria::require_mrconfigid);
        let image = with(image, self.mrowner, MeasurementsCriteria::require_mrowner);
        let image = with(image, self.mrownerconfig, MeasurementsCriteria::require_mrownerconfig);
        let image = with(image, self.mrseam, MeasurementsCriteria::require_mrseam);
        let image = with(image, self.mrsignerseam, MeasurementsCriteria::require_mrsignerseam);
        let image = with(image, self.mrservicetd, MeasurementsCriteria::require_mrservicetd);
        let image = with(image, bits(self.tdattributes), MeasurementsCriteria::require_attributes);
        with(image, bits(self.xfam), MeasurementsCriteria::require_xfam)
    }

    /// Returns the caveat of a verdict for which `registers` were compared, if it has one.
    pub(super) fn caveat(
        &self,
        registers: MeasurementsCriteria,
        found: &Measurements,
    ) -> Option<&'static str> {
        if registers.is_empty() && !self.require(registers).is_empty() {
            return Some("No register was checked, so any software can have these values.");
        }
        (self.mrconfigid.is_none() && !found.mrconfigid().is_zero()).then_some(
            "MRCONFIGID, which identifies the application on dstack, was not checked. Pass \
             --mrconfigid to check it.",
        )
    }
}

/// Returns the name of each field's option, and its value with the bytes in the quote's order.
pub(super) fn fields(found: &Measurements) -> [(&'static str, String); 8] {
    [
        ("mrconfigid", found.mrconfigid().to_string()),
        ("mrowner", found.mrowner().to_string()),
        ("mrownerconfig", found.mrownerconfig().to_string()),
        ("mrseam", found.mrseam().to_string()),
        ("mrsignerseam", found.mrsignerseam().to_string()),
        ("mrservicetd", found.mrservicetd().to_string()),
        ("tdattributes", const_hex::encode(found.attributes().to_le_bytes())),
        ("xfam", const_hex::encode(found.xfam().to_le_bytes())),
    ]
}

/// Says so if the registers cannot identify a program.
pub(super) fn note_if_unmeasured(found: &Measurements) {
    if (0..4).all(|index| found.rtmr(index).is_zero()) {
        errln!(
            "note: all RTMRs are zero, so the quote identifies only the firmware, as on Azure, \
             which is not supported"
        );
    }
}

/// Parses `N` bytes in hex, as they are copied from `inspect`, JSON or a web page.
fn digits<const N: usize>(text: &str) -> Result<[u8; N], String> {
    let text = text.trim_matches(is_blank).trim_matches(['"', '\'']);
    let bytes = const_hex::decode_to_array(text).ok();
    bytes.ok_or_else(|| {
        format!("expected {} hexadecimal digits, as `mosaik tdx inspect` prints them", 2 * N)
    })
}
