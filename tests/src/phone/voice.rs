//! The sample that fills a phone's RTP packets, and so identifies the speaker.

use parking_lot::Mutex;

/// Voices are mu-law samples. A conference clips two voices below 17, and takes one above 104 for silence, which it
/// does not remove from that phone's own mix.
const LOWEST: u8 = 17;
const COUNT: usize = 88;

struct Pool {
    /// How many live phones have each voice.
    users: [u32; COUNT],
    latest: usize,
}

static POOL: Mutex<Pool> = Mutex::new(Pool {
    users: [0; COUNT],
    latest: 0,
});

/// A voice that no other phone of this process has, unless all are in use. Concurrent labs share the pool.
pub(super) struct Voice(usize);

impl Voice {
    pub(super) fn allocate() -> Self {
        let mut pool = POOL.lock();
        // Round robin, because a recording may still hold the voice of a phone that was just dropped.
        let candidates = (1..=COUNT).map(|step| (pool.latest + step) % COUNT);
        let index = candidates.min_by_key(|index| pool.users[*index]).unwrap_or_default();
        pool.users[index] += 1;
        pool.latest = index;
        Self(index)
    }

    pub(super) fn sample(&self) -> u8 {
        LOWEST + self.0 as u8
    }
}

impl Drop for Voice {
    fn drop(&mut self) {
        POOL.lock().users[self.0] -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voice_in_use_is_not_given_to_a_later_phone() {
        let held = Voice::allocate();
        assert!((0..3 * COUNT).all(|_| Voice::allocate().sample() != held.sample()));
    }
}
