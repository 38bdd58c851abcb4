//! Catches panics of application code and converts them to messages.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
};

/// Runs application code, and returns a panic's message as an error.
pub(crate) fn guarded<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    let mut run = Some(run);
    let mut output = None;
    catch(&mut || output = run.take().map(|run| run()))?;
    Ok(output.expect("the closure has returned"))
}

/// Not generic, because each state machine would instantiate `catch_unwind` for each of its calls.
fn catch(run: &mut dyn FnMut()) -> Result<(), String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| message(&*panic))
}

/// Formats a panic payload as a message.
pub(crate) fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    format!("panicked: {}", text.unwrap_or("(no message)"))
}
