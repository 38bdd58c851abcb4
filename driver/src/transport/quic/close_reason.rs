//! Converts QUIC errors and close codes into the reasons reported for closed links and failed
//! dials.

use mosaik_proto::{
    links::{DialError, DownReason},
    wire::CloseCode,
};
use quinn::{ConnectionError, TransportErrorCode, VarInt};

/// Returns the reason to report for a link that was not closed locally.
pub(super) fn lost(error: &ConnectionError) -> DownReason {
    match error {
        ConnectionError::ApplicationClosed(close) => {
            DownReason::Closed(application_code(close.error_code))
        }
        ConnectionError::TimedOut => DownReason::Timeout,
        ConnectionError::VersionMismatch
        | ConnectionError::TransportError(_)
        | ConnectionError::ConnectionClosed(_)
        | ConnectionError::Reset
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted => DownReason::Lost,
    }
}

/// Returns true if the dialler aborted the handshake with a TLS alert, as it does when it expects a
/// different key.
pub(super) fn is_key_rejected(error: &ConnectionError) -> bool {
    matches!(error, ConnectionError::ConnectionClosed(close) if alert(close.error_code).is_some())
}

/// The error to report for a dial whose connection has ended.
pub(super) fn dial_error(error: &ConnectionError) -> DialError {
    match error {
        ConnectionError::VersionMismatch => DialError::Closed(CloseCode::VERSION_MISMATCH),
        // Our TLS verifier rejected the peer's key.
        ConnectionError::TransportError(error) if alert(error.code).is_some() => {
            DialError::WrongPeer
        }
        ConnectionError::ConnectionClosed(close) => match close.error_code {
            TransportErrorCode::CONNECTION_REFUSED => DialError::Closed(CloseCode::BUSY),
            // QUIC hides the code of a close during the handshake.
            TransportErrorCode::APPLICATION_ERROR => DialError::Closed(CloseCode::UNEXPECTED),
            code if alert(code) == Some(NO_APPLICATION_PROTOCOL) => {
                DialError::Closed(CloseCode::VERSION_MISMATCH)
            }
            _ => DialError::Transport,
        },
        ConnectionError::ApplicationClosed(close) => {
            DialError::Closed(application_code(close.error_code))
        }
        ConnectionError::TimedOut => DialError::Timeout,
        ConnectionError::TransportError(_)
        | ConnectionError::Reset
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted => DialError::Transport,
    }
}

/// Converts an application close code. Zero, which quinn sends when the last handle of a connection
/// is dropped, becomes `UNEXPECTED`.
fn application_code(code: VarInt) -> CloseCode {
    match close_code(code) {
        code if code.code() == 0 => CloseCode::UNEXPECTED,
        code => code,
    }
}

/// The TLS alert that is sent when the peers share no ALPN protocol.
const NO_APPLICATION_PROTOCOL: u8 = 120;

/// The TLS alert in a QUIC error code, if it is one (RFC 9001, section 4.8).
fn alert(code: TransportErrorCode) -> Option<u8> {
    match u64::from(code).to_be_bytes() {
        [0, 0, 0, 0, 0, 0, 1, alert] => Some(alert),
        _ => None,
    }
}

pub(super) fn var_int(code: CloseCode) -> VarInt {
    VarInt::from_u32(code.code())
}

/// Converts a QUIC error code. Values above 32 bits are not ours and become `UNEXPECTED`.
pub(super) fn close_code(code: VarInt) -> CloseCode {
    u32::try_from(code.into_inner()).map_or(CloseCode::UNEXPECTED, CloseCode::from)
}
