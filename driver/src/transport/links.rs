//! Connects the transport's connections (links) and channels to the event loop. Each channel has a
//! read task and a write task, unless the loop polls the transport directly.

pub(crate) mod channel;
mod frame_assembler;
pub(crate) mod link_state;
pub(crate) mod link_task;
pub(crate) mod registry;

pub(crate) use self::{channel::graceful, frame_assembler::Assembler};
