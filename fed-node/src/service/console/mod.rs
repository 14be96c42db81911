//! Service methods for the web console: login and user search.

mod login;
mod search;
mod user_index;

pub(crate) use search::UserSearch;
