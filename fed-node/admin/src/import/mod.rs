//! Reads files into [drafts](crate::engine): [`users`] from any phone system, [`records`] of one kind from a [`table`] or
//! a [`list`], and mailboxes and queues from the files of [`asterisk`].

pub mod asterisk;
pub mod directory;
pub(crate) mod list;
pub mod records;
pub mod table;
pub mod users;
