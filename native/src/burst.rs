//! Decides when the first calls of a burst wait for the others, as in a group commit.
//!
//! Calls with known answers need one round trip to the database, which must begin after they have arrived. If the first
//! call of a burst starts it, all others need another one. So where bursts were seen lately, the event loop is woken a
//! little later. Few callers at a time never make a burst, and never wait.

use std::time::Duration;

/// How long the first calls wait, step by step until there are enough: those of a fast client are in the sockets already.
pub const PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_micros(30), Duration::from_micros(250)];
/// So many calls that share a round trip are a burst.
const BURST_CALLS: usize = 16;
/// So many calls are worth a round trip without waiting.
pub const ENOUGH_CALLS: usize = 8;
/// How often the event loop is woken after a burst, until no further one is expected.
const REMEMBERED_WAKINGS: usize = 16;

#[derive(Default)]
pub struct Bursts {
    wakings_left: usize,
}

impl Bursts {
    /// Note how many calls share a round trip.
    pub fn note_round_trip(&mut self, calls: usize) {
        if calls >= BURST_CALLS {
            self.wakings_left = REMEMBERED_WAKINGS;
        }
    }

    /// Count a waking of the event loop, and tell whether a burst is expected.
    pub fn note_waking(&mut self) -> bool {
        let is_recent = self.wakings_left > 0;
        self.wakings_left = self.wakings_left.saturating_sub(1);
        is_recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(calls: usize) -> Bursts {
        let mut bursts = Bursts::default();
        bursts.note_round_trip(calls);
        bursts
    }

    #[test]
    fn only_many_callers_make_a_burst() {
        assert!(!after(BURST_CALLS - 1).note_waking());
        assert!(after(BURST_CALLS).note_waking());
    }

    #[test]
    fn a_burst_is_soon_forgotten_however_large_it_was() {
        let mut bursts = after(10_000);
        assert_eq!((0..1_000).filter(|_| bursts.note_waking()).count(), REMEMBERED_WAKINGS);
    }
}
