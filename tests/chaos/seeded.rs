//! Seeded randomness: a seed gives the same orders and faults, however threads are scheduled.

use fastrand::Rng;
use sha2::{Digest, Sha256};

/// A generator for the purpose named by `parts`, independent of all earlier draws.
pub fn of(seed: u64, parts: &[&str]) -> Rng {
    let mut hash = Sha256::new();
    hash.update(seed.to_be_bytes());
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    let first = hash.finalize();
    let bytes = first[..8]
        .try_into()
        .expect("a SHA-256 has more than eight bytes");
    Rng::with_seed(u64::from_be_bytes(bytes))
}
