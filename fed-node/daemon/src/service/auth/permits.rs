//! Counts each token's concurrent requests across all its connections to this node.

use std::collections::HashMap;
use std::sync::Arc;

use fed_core::audit::Actor;
use fed_core::ids::TokenId;
use parking_lot::Mutex;

/// Counts calls under way. Memory is bounded by them: a token without any is not remembered.
#[derive(Debug)]
pub(crate) struct Permits {
    most: usize,
    taken: Mutex<HashMap<TokenId, usize>>,
}

impl Permits {
    /// `most` at once for the bearer of one token; 0: any number.
    pub(crate) fn new(most: usize) -> Arc<Self> {
        Arc::new(Self {
            most,
            taken: Mutex::default(),
        })
    }

    /// A permit for one more call of theirs; an error, how many there may be, when all are taken. Nobody but the bearers of tokens is
    /// counted: whoever may read the data folder is the administrator of this machine.
    pub(crate) fn take(self: &Arc<Self>, who: &Actor) -> Result<Option<Arc<Permit>>, usize> {
        let Actor::Token(id) = who else { return Ok(None) };
        if self.most == 0 {
            return Ok(None);
        }
        let mut taken = self.taken.lock();
        let count = taken.entry(id.clone()).or_default();
        if *count >= self.most {
            return Err(self.most);
        }
        *count += 1;
        Ok(Some(Arc::new(Permit {
            of: id.clone(),
            permits: self.clone(),
        })))
    }
}

/// The permit of one call; given back when nothing of the call is left.
#[derive(Debug)]
pub(crate) struct Permit {
    of: TokenId,
    permits: Arc<Permits>,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut taken = self.permits.taken.lock();
        if let Some(count) = taken.get_mut(&self.of) {
            *count -= 1;
            if *count == 0 {
                taken.remove(&self.of);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(name: &str) -> Actor {
        Actor::Token(TokenId::new(name).unwrap())
    }

    #[test]
    fn a_token_has_so_many_places_and_gets_them_back() {
        let permits = Permits::new(2);
        let first = permits.take(&token("a")).unwrap();
        let second = permits.take(&token("a")).unwrap();
        assert_eq!(permits.take(&token("a")).unwrap_err(), 2);
        // Another token, and the administrator of the machine, are not concerned.
        permits.take(&token("b")).unwrap();
        assert!(permits.take(&Actor::Local).unwrap().is_none());
        // Whatever is left of a call holds its permit.
        let rest = first.clone();
        drop(first);
        assert!(permits.take(&token("a")).is_err());
        drop(rest);
        drop(permits.take(&token("a")).unwrap());
        drop(second);
        assert!(permits.taken.lock().is_empty());
    }

    #[test]
    fn none_is_any_number() {
        let permits = Permits::new(0);
        let held: Vec<_> = (0..10_000).map(|_| permits.take(&token("a")).unwrap()).collect();
        assert!(held.iter().all(Option::is_none) && permits.taken.lock().is_empty());
    }
}
