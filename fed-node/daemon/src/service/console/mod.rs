//! Service methods for the web console: login, forms, searches and the call flow.

mod forms;
mod index;
mod login;
mod search;

pub(crate) use search::Indexes;
