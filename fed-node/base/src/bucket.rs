//! The token bucket behind every rate limit.

use std::time::Duration;

/// A token bucket. Times are offsets on any monotonic clock.
#[derive(Debug)]
pub struct Bucket {
    rate: f64,
    burst: f64,
    tokens: f64,
    updated_at: Duration,
}

impl Bucket {
    /// A full bucket of `burst` tokens that refills at `rate` tokens per second.
    pub fn new(rate: f64, burst: f64) -> Self {
        Self {
            rate,
            burst,
            tokens: burst,
            updated_at: Duration::ZERO,
        }
    }

    /// The tokens available at `now`.
    pub fn level(&self, now: Duration) -> f64 {
        (self.tokens + now.saturating_sub(self.updated_at).as_secs_f64() * self.rate).min(self.burst)
    }

    /// Takes `cost` tokens, or returns how long to wait for them. A cost above the burst size needs a full bucket and
    /// leaves it in debt.
    pub fn take(&mut self, cost: u32, now: Duration) -> Result<(), Duration> {
        let (level, cost) = (self.level(now), f64::from(cost));
        let missing = cost.min(self.burst) - level;
        if missing > 0.0 {
            return Err(Duration::try_from_secs_f64(missing / self.rate).unwrap_or(Duration::MAX));
        }
        (self.tokens, self.updated_at) = (level - cost, now);
        Ok(())
    }
}
