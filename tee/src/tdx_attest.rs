//! Bindings to Intel's `libtdx_attest`, loaded at run time (feature `libtdx-attest`).
//!
//! The names match Intel's crate `tdx-attest-rs`, so code written for it only needs a different
//! import. That crate is not on a registry and needs Intel's library at build time. To use it
//! instead, depend on Intel's repository and wrap it in a [`QuoteProvider`].
//!
//! Loading a library runs its code. The system's dynamic loader searches for `libtdx_attest.so.1`.
#![allow(non_camel_case_types, unsafe_code)]

use std::{ffi::OsStr, ptr, slice, sync::OnceLock};

use crate::tdx::{ProviderError, QuoteProvider};

/// The status code of a library call. [`TDX_ATTEST_SUCCESS`] means success.
pub type tdx_attest_error_t = u32;

/// The call succeeded.
pub const TDX_ATTEST_SUCCESS: tdx_attest_error_t = 0;
/// An unexpected internal error occurred.
pub const TDX_ATTEST_ERROR_UNEXPECTED: tdx_attest_error_t = 1;
/// An argument is invalid.
pub const TDX_ATTEST_ERROR_INVALID_PARAMETER: tdx_attest_error_t = 2;
/// There is no memory left.
pub const TDX_ATTEST_ERROR_OUT_OF_MEMORY: tdx_attest_error_t = 3;
/// The host's quote generation service could not be reached over vsock.
pub const TDX_ATTEST_ERROR_VSOCK_FAILURE: tdx_attest_error_t = 4;
/// The processor failed to generate a TD report.
pub const TDX_ATTEST_ERROR_REPORT_FAILURE: tdx_attest_error_t = 5;
/// Extending the measurement register failed.
pub const TDX_ATTEST_ERROR_EXTEND_FAILURE: tdx_attest_error_t = 6;
/// This machine does not support the operation, or the library is not installed.
pub const TDX_ATTEST_ERROR_NOT_SUPPORTED: tdx_attest_error_t = 7;
/// The quote generation service failed to return a quote.
pub const TDX_ATTEST_ERROR_QUOTE_FAILURE: tdx_attest_error_t = 8;
/// The device is busy.
pub const TDX_ATTEST_ERROR_BUSY: tdx_attest_error_t = 9;
/// The device cannot be used.
pub const TDX_ATTEST_ERROR_DEVICE_FAILURE: tdx_attest_error_t = 10;
/// Only the registers 2 and 3 can be extended.
pub const TDX_ATTEST_ERROR_INVALID_RTMR_INDEX: tdx_attest_error_t = 11;
/// The platform supports none of the requested attestation keys.
pub const TDX_ATTEST_ERROR_UNSUPPORTED_ATT_KEY_ID: tdx_attest_error_t = 12;

/// The id of an attestation key.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct tdx_uuid_t {
    /// The 16 bytes of the UUID.
    pub d: [u8; 16],
}

/// Caller-defined data to include in a report or quote.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct tdx_report_data_t {
    /// The 64 bytes of report data.
    pub d: [u8; 64],
}

/// A TD report, which can be verified only on the machine that generated it.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct tdx_report_t {
    /// The raw bytes of the report.
    pub d: [u8; 1024],
}

type GetQuote = unsafe extern "C" fn(
    *const tdx_report_data_t,
    *const tdx_uuid_t,
    u32,
    *mut tdx_uuid_t,
    *mut *mut u8,
    *mut u32,
    u32,
) -> tdx_attest_error_t;
type FreeQuote = unsafe extern "C" fn(*mut u8) -> tdx_attest_error_t;
type GetReport =
    unsafe extern "C" fn(*const tdx_report_data_t, *mut tdx_report_t) -> tdx_attest_error_t;
type Extend = unsafe extern "C" fn(*const u8) -> tdx_attest_error_t;
type KeyIds = unsafe extern "C" fn(*mut tdx_uuid_t, *mut u32) -> tdx_attest_error_t;

/// A handle to `libtdx_attest`, which stays loaded until the process exits.
#[doc(hidden)]
#[derive(Clone, Copy, derive_more::Debug)]
#[debug("libtdx_attest")]
pub struct Library {
    get_quote: GetQuote,
    free_quote: FreeQuote,
    get_report: GetReport,
    extend: Extend,
    key_ids: KeyIds,
}

impl Library {
    /// Loads the library from the dynamic loader's search path.
    ///
    /// # Errors
    /// Returns [`ProviderError::Unavailable`] if the library is not found.
    pub fn load() -> Result<Self, ProviderError> {
        Self::open("libtdx_attest.so.1")
    }

    /// Loads the library from a file. Its code is run.
    ///
    /// # Errors
    /// [`ProviderError::Unavailable`] if there is no such library, or it lacks a function.
    pub fn open(file: impl AsRef<OsStr>) -> Result<Self, ProviderError> {
        let missing = |error: libloading::Error| ProviderError::Unavailable(error.to_string());
        // SAFETY: the caller names Intel's library, whose initialisers do nothing that Rust forbids.
        let library = unsafe { libloading::Library::new(file.as_ref()) }.map_err(missing)?;
        // The functions are kept, so the library has to stay.
        let library: &'static libloading::Library = Box::leak(Box::new(library));
        // SAFETY: the types are those of `tdx_attest.h`.
        unsafe {
            Ok(Self {
                get_quote: *library.get(b"tdx_att_get_quote\0").map_err(missing)?,
                free_quote: *library.get(b"tdx_att_free_quote\0").map_err(missing)?,
                get_report: *library.get(b"tdx_att_get_report\0").map_err(missing)?,
                extend: *library.get(b"tdx_att_extend\0").map_err(missing)?,
                key_ids: *library.get(b"tdx_att_get_supported_att_key_ids\0").map_err(missing)?,
            })
        }
    }

    /// Calls [`tdx_att_get_quote`] in this library.
    pub fn tdx_att_get_quote(
        &self,
        tdx_report_data: Option<&tdx_report_data_t>,
        att_key_id_list: Option<&[tdx_uuid_t]>,
        att_key_id: Option<&mut tdx_uuid_t>,
        flags: u32,
    ) -> (tdx_attest_error_t, Option<Vec<u8>>) {
        let keys = att_key_id_list.unwrap_or_default();
        let Ok(count) = u32::try_from(keys.len()) else {
            return (TDX_ATTEST_ERROR_INVALID_PARAMETER, None);
        };
        let first = att_key_id_list.map_or(ptr::null(), <[_]>::as_ptr);
        let (mut quote, mut size) = (ptr::null_mut(), 0);
        // SAFETY: all pointers are null or to live values of the types that the function asks for. What it allocates
        // is copied, and given back to it.
        unsafe {
            let result = (self.get_quote)(
                tdx_report_data.map_or(ptr::null(), ptr::from_ref),
                first,
                count,
                att_key_id.map_or(ptr::null_mut(), ptr::from_mut),
                &raw mut quote,
                &raw mut size,
                flags,
            );
            if result != TDX_ATTEST_SUCCESS || quote.is_null() {
                return (result, None);
            }
            let copy = slice::from_raw_parts(quote, size as usize).to_vec();
            (self.free_quote)(quote);
            (result, Some(copy))
        }
    }

    /// Calls [`tdx_att_get_report`] in this library.
    pub fn tdx_att_get_report(
        &self,
        tdx_report_data: Option<&tdx_report_data_t>,
        tdx_report: &mut tdx_report_t,
    ) -> tdx_attest_error_t {
        let data = tdx_report_data.map_or(ptr::null(), ptr::from_ref);
        // SAFETY: the pointers are null or to live values of the types that the function asks for.
        unsafe { (self.get_report)(data, tdx_report) }
    }

    /// Calls [`tdx_att_extend`] in this library.
    pub fn tdx_att_extend(&self, rtmr_event: &[u8]) -> tdx_attest_error_t {
        // The fixed part of an event, whose last field says how many bytes follow.
        let Some(size) = rtmr_event.get(64..68).and_then(|size| size.try_into().ok()) else {
            return TDX_ATTEST_ERROR_INVALID_PARAMETER;
        };
        if rtmr_event.len() - 68 < u32::from_le_bytes(size) as usize {
            return TDX_ATTEST_ERROR_INVALID_PARAMETER;
        }
        // SAFETY: the type is packed, and all of it is there.
        unsafe { (self.extend)(rtmr_event.as_ptr()) }
    }

    /// Calls [`tdx_att_get_supported_att_key_ids`] in this library.
    pub fn tdx_att_get_supported_att_key_ids(
        &self,
    ) -> (tdx_attest_error_t, Option<Vec<tdx_uuid_t>>) {
        let mut count = 0;
        // SAFETY: without a list the function writes the number of keys only; then it writes as many as there is room
        // for.
        unsafe {
            let result = (self.key_ids)(ptr::null_mut(), &raw mut count);
            if result != TDX_ATTEST_SUCCESS {
                return (result, None);
            }
            let mut keys = vec![tdx_uuid_t::default(); count as usize];
            let result = (self.key_ids)(keys.as_mut_ptr(), &raw mut count);
            keys.truncate(count as usize);
            (result, (result == TDX_ATTEST_SUCCESS).then_some(keys))
        }
    }
}

impl QuoteProvider for Library {
    fn quote(&self, report_data: &[u8; 64]) -> Result<Vec<u8>, ProviderError> {
        let data = tdx_report_data_t { d: *report_data };
        match self.tdx_att_get_quote(Some(&data), None, None, 0) {
            (TDX_ATTEST_SUCCESS, Some(quote)) => Ok(quote),
            (TDX_ATTEST_ERROR_BUSY, _) => Err(ProviderError::Busy),
            (code, _) => Err(ProviderError::Library(code)),
        }
    }
}

/// Loads the system's library on first use. Returns `None` if it is not installed.
fn library() -> Option<&'static Library> {
    static LIBRARY: OnceLock<Option<Library>> = OnceLock::new();
    LIBRARY.get_or_init(|| Library::load().ok()).as_ref()
}

/// Generates a quote over the report data, signed with one of the listed keys or the default key.
pub fn tdx_att_get_quote(
    tdx_report_data: Option<&tdx_report_data_t>,
    att_key_id_list: Option<&[tdx_uuid_t]>,
    att_key_id: Option<&mut tdx_uuid_t>,
    flags: u32,
) -> (tdx_attest_error_t, Option<Vec<u8>>) {
    library().map_or((TDX_ATTEST_ERROR_NOT_SUPPORTED, None), |library| {
        library.tdx_att_get_quote(tdx_report_data, att_key_id_list, att_key_id, flags)
    })
}

/// Generates a TD report, which can be verified only on this machine.
pub fn tdx_att_get_report(
    tdx_report_data: Option<&tdx_report_data_t>,
    tdx_report: &mut tdx_report_t,
) -> tdx_attest_error_t {
    library().map_or(TDX_ATTEST_ERROR_NOT_SUPPORTED, |library| {
        library.tdx_att_get_report(tdx_report_data, tdx_report)
    })
}

/// Extends a run-time measurement register with an event in the layout of `tdx_rtmr_event_t`.
#[must_use]
pub fn tdx_att_extend(rtmr_event: &[u8]) -> tdx_attest_error_t {
    library().map_or(TDX_ATTEST_ERROR_NOT_SUPPORTED, |library| library.tdx_att_extend(rtmr_event))
}

/// Returns the ids of the attestation keys that the platform supports.
#[must_use]
pub fn tdx_att_get_supported_att_key_ids() -> (tdx_attest_error_t, Option<Vec<tdx_uuid_t>>) {
    library()
        .map_or((TDX_ATTEST_ERROR_NOT_SUPPORTED, None), Library::tdx_att_get_supported_att_key_ids)
}
