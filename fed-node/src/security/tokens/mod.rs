//! Formats and files of client tokens and join tokens.

pub(super) mod join_token;
pub(super) mod local_token;
pub(super) mod text;
pub(super) mod token_file;
