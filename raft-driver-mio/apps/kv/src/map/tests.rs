use std::collections::BTreeMap;
use std::sync::Arc;

use super::{MAX_ITEMS, Map, Ranked};

/// Several keys share each rank, and many share the maximum rank.
impl Ranked for u16 {
    type Rest = u16;

    fn parts(&self) -> (u64, &u16) {
        (u64::from(self / 3).saturating_mul(u64::MAX / 20_000), self)
    }
}

#[test]
fn a_consumed_map_releases_the_entries_that_were_visited() {
    let value = Arc::new(());
    let mut map = Map::<u16, _>::default();
    let mut seen = 0;
    for key in 0..5_000 {
        map.insert(key, Arc::clone(&value));
    }
    let visited = map.consume(|_, leaf| {
        assert_eq!(usize::from(leaf[0].0), seen);
        assert!(Arc::strong_count(&value) <= 5_000 - seen + MAX_ITEMS);
        seen += leaf.len();
        Ok::<_, ()>(())
    });
    assert_eq!((visited, seen), (Ok(()), 5_000));
}

/// Applies the same changes to a `Map` and a `BTreeMap`. Inserting 0 takes a clone instead, which
/// later changes must not affect.
fn agrees(changes: Vec<(bool, u16, u8)>) -> bool {
    let mut map = Map::<u16, _>::default();
    let mut model = BTreeMap::new();
    let mut clones = Vec::new();
    for (inserts, key, value) in changes {
        let (ours, theirs) = match (inserts, value) {
            (true, 0) => {
                clones.push((map.clone(), model.clone()));
                continue;
            }
            (true, _) => (map.insert(key, value), model.insert(key, value)),
            (false, _) => (map.remove(&key), model.remove(&key)),
        };
        if ours != theirs || map.get(&key) != model.get(&key) {
            return false;
        }
    }
    clones.push((map, model));
    clones.iter().all(|(map, model)| {
        let entries = |from| model.range(from..).map(|(key, value)| (*key, *value));
        let copy = |(_, key, value): (u64, &u16, &u8)| (*key, *value);
        let is_equal_from = |key| map.from(&key).map(copy).eq(entries(key));
        map.len() == model.len()
            && map.iter().map(copy).eq(entries(0))
            && [0, 7, 500, 40_000, u16::MAX].into_iter().all(is_equal_from)
    })
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_map_and_its_clones_behave_like_ordered_maps_in_ci() {
    // A small key range exercises removal and replacement. A large one builds a tree with several
    // levels.
    let few: fn(_) -> bool = |mut changes: Vec<(bool, u16, u8)>| {
        changes.iter_mut().for_each(|(_, key, _)| *key %= 50);
        agrees(changes)
    };
    testkit::seeded::check(100, 300, few);
    testkit::seeded::check(20, 10_000, agrees as fn(_) -> bool);
}

/// A map is freed incrementally, without affecting its clones.
#[test]
fn a_map_frees_its_entries_in_pieces() {
    let value = Arc::new(());
    let mut map = Map::<u16, _>::default();
    for key in 0..10_000 {
        map.insert(key, Arc::clone(&value));
    }
    let clone = map.clone();
    map.insert(0, Arc::clone(&value));
    map.free(usize::MAX);
    assert_eq!(clone.iter().count(), 10_000);

    let mut map = clone;
    let mut left = vec![Arc::strong_count(&value)];
    while Arc::strong_count(&value) > 1 {
        map.free(1_000);
        left.push(Arc::strong_count(&value));
    }
    let steps = left.array_windows().map(|[a, b]| a - b);
    assert!(
        steps.clone().all(|freed| (1..=1_100).contains(&freed)),
        "{left:?}"
    );
}

/// Ascending keys fill the nodes, and their removal from one end empties them.
#[test]
fn a_queue_leaves_nothing_behind() {
    let mut map = Map::<u16, _>::default();
    for key in 0..10_000 {
        map.insert(key, ());
        if key >= 1_000 {
            assert_eq!(map.remove(&(key - 1_000)), Some(()));
        }
    }
    assert_eq!(map.iter().next().map(|item| *item.1), Some(9_000));
    for key in 9_000..10_000 {
        map.remove(&key);
    }
    assert_eq!((map.len(), map.iter().next()), (0, None));
}
