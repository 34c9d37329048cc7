//! Games whose workflow is a dynamic function. A real cluster runs it in Python, and a simulated one with a stand-in.

mod model;
pub(crate) mod program;
mod referee;
pub(crate) mod source;

pub use model::Game;
pub use referee::play;
