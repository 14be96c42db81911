//! Error codes, shown with every error and documented by `fed-node explain CODE`.
//!
//! [`Code`] lists them, [`explanations`] describes them, and [`Coded`] maps an error to its code.

mod code;
mod coded;
mod table;

pub use code::{Code, NoSuchCode};
pub use coded::{Coded, attach, complete, of_status};
pub use table::{Explanation, explanations};
