//! A maximum bipartite matching between two lists, which tests as few pairs as it can.

use std::collections::{HashMap, VecDeque};

/// Finds a maximum bipartite matching between `left` and `right` items, where `fits` tells which
/// may be paired. Returns each left item's partner, if it has one.
pub(super) fn maximum_matching<E>(
    left: usize,
    right: usize,
    mut fits: impl FnMut(usize, usize) -> Result<bool, E>,
) -> Result<Vec<Option<usize>>, E> {
    let mut partners = vec![None; left];
    let mut taken_by = vec![None; right];
    // Lists mostly keep their order, so the search begins behind the last partner.
    let mut next = 0;
    for first in 0..left {
        let mut reached_from = HashMap::new();
        let mut waiting = VecDeque::from([first]);
        let mut free = None;
        'search: while let Some(from) = waiting.pop_front() {
            for to in (next..right).chain(0..next) {
                if !reached_from.contains_key(&to) && fits(from, to)? {
                    reached_from.insert(to, from);
                    let Some(holder) = taken_by[to] else {
                        free = Some(to);
                        next = to + 1;
                        break 'search;
                    };
                    waiting.push_back(holder);
                }
            }
        }

        while let Some(to) = free {
            let from = reached_from[&to];
            taken_by[to] = Some(from);
            free = partners[from].replace(to);
        }
    }
    Ok(partners)
}

/// Tests that `maximum_matching` reassigns earlier matches when that lets one more element be
/// matched.
#[test]
fn an_earlier_match_makes_room_for_a_later_one() {
    let pairs = [(0, 0), (0, 1), (1, 1), (1, 2), (2, 0), (3, 0)];
    let found = maximum_matching(4, 3, |from, to| Ok::<_, ()>(pairs.contains(&(from, to))));
    assert_eq!(found, Ok(vec![Some(1), Some(2), Some(0), None]));
}
