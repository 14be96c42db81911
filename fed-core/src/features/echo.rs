//! The code with which a phone tests its audio.

use super::Declaration;
use super::codes::Code;
use crate::call::service::Service;

const LEVEL: u32 = 15;

pub(super) const FEATURE: Declaration =
    Declaration::new(&[]).with_codes(&[Code::new("echo", "*42", Service::Echo, None).since(LEVEL)]);
