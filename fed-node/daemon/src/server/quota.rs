//! What one request may contain. Both APIs count it in the encoded form, because a decoded value can take hundreds of
//! times the bytes of its encoding.

/// Eight for each change of a full batch, which needs at most six.
const MAX_OBJECTS: usize = 32_768;
/// The longest string that any field accepts has 64 KiB.
const MAX_STRING: usize = 256 << 10;
const MAX_DEPTH: usize = 32;

/// A limit that a request exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Excess {
    #[error("the request has more than {MAX_OBJECTS} objects; split it")]
    Objects,
    #[error("the request has more than {0} values; split it")]
    Values(usize),
    #[error("the request has a string of more than {} KiB", MAX_STRING >> 10)]
    String,
    #[error("the request is nested more than {MAX_DEPTH} levels deep")]
    Depth,
}

/// The contents of one request so far.
pub(super) struct Quota {
    objects: usize,
    values: usize,
    max_values: usize,
}

impl Quota {
    pub(super) fn new(max_values: usize) -> Self {
        Self {
            objects: 0,
            values: 0,
            max_values,
        }
    }

    /// Counts a value of any type inside `depth` objects or arrays.
    pub(super) fn value(&mut self, depth: usize) -> Result<(), Excess> {
        self.values += 1;
        if depth > MAX_DEPTH {
            Err(Excess::Depth)
        } else if self.values > self.max_values {
            Err(Excess::Values(self.max_values))
        } else {
            Ok(())
        }
    }

    /// Counts a JSON object or a protobuf message.
    pub(super) fn object(&mut self) -> Result<(), Excess> {
        self.objects += 1;
        if self.objects > MAX_OBJECTS {
            return Err(Excess::Objects);
        }
        Ok(())
    }

    pub(super) fn string(bytes: usize) -> Result<(), Excess> {
        if bytes > MAX_STRING {
            return Err(Excess::String);
        }
        Ok(())
    }
}
