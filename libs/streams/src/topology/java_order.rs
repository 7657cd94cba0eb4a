//! The order of Java's sets, where it shows: in descriptions and in a group's topology.

use std::cmp::Ordering;

/// Computes Java's `String.hashCode`.
pub(crate) fn hash(text: &str) -> u32 {
    text.encode_utf16().fold(0, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    })
}

/// Sorts the elements into the iteration order of a Java `HashSet` to which they were added one by
/// one. `hash` must give Java's `hashCode`.
pub(crate) fn hashed<T>(elements: impl IntoIterator<Item = T>, hash: impl Fn(&T) -> u32) -> Vec<T> {
    let mut elements: Vec<T> = elements.into_iter().collect();
    let buckets = (elements.len() * 4).div_ceil(3).next_power_of_two().max(16);
    elements.sort_by_cached_key(|element| (hash(element) ^ hash(element) >> 16) as usize % buckets);
    elements
}

/// A red-black tree that imitates Java's `TreeSet`, so that a topology's description lists its
/// nodes in Kafka Streams' order. A plain sort would not do: Java's sort keys change between
/// insertions, so its order depends on the tree's shape.
#[derive(Clone, Default)]
pub(crate) struct TreeSet(Option<Box<Branch>>);

/// A node of a red-black tree that imitates Java's `TreeSet`, so that a topology is described in
/// the same order as in Kafka Streams.
#[derive(Clone)]
struct Branch {
    element: usize,
    is_red: bool,
    sides: [TreeSet; 2],
}

impl TreeSet {
    /// Inserts `element` into this imitation of Java's `TreeSet`, comparing elements by `order`.
    pub(crate) fn insert(&mut self, element: usize, order: &impl Fn(usize, usize) -> Ordering) {
        self.insert_into_subtree(element, order);
        self.paint(false);
    }

    /// Returns the elements in the tree's left-to-right order.
    pub(crate) fn elements(&self) -> Vec<usize> {
        let Some(branch) = &self.0 else {
            return Vec::new();
        };
        [
            branch.sides[0].elements(),
            vec![branch.element],
            branch.sides[1].elements(),
        ]
        .concat()
    }

    /// Inserts an element into this subtree, rebalancing on the way back up.
    fn insert_into_subtree(&mut self, element: usize, order: &impl Fn(usize, usize) -> Ordering) {
        let Some(top) = &mut self.0 else {
            self.0 = Some(Box::new(Branch {
                element,
                is_red: true,
                sides: Default::default(),
            }));
            return;
        };

        let side = usize::from(order(element, top.element).is_gt());
        top.sides[side].insert_into_subtree(element, order);
        let below = top.sides[side].red().and_then(|child| {
            child
                .sides
                .iter()
                .position(|grandchild| grandchild.red().is_some())
        });
        let Some(below) = below else { return };
        top.is_red = true;
        if top.sides[1 - side].red().is_some() {
            return top.sides.iter_mut().for_each(|child| child.paint(false));
        }

        if below != side {
            top.sides[side].lift(below);
        }
        self.lift(side);
        self.paint(false);
    }

    /// Rotates this subtree of a red-black tree, so that the root's child on `side` (0 or 1)
    /// becomes the root.
    fn lift(&mut self, side: usize) {
        let Some(mut top) = self.0.take() else { return };
        let mut child = top.sides[side]
            .0
            .take()
            .expect("only a red child is lifted");
        top.sides[side] = std::mem::take(&mut child.sides[1 - side]);
        child.sides[1 - side] = Self(Some(top));
        self.0 = Some(child);
    }

    /// Returns the root of this red-black subtree if it has one and it is red.
    fn red(&self) -> Option<&Branch> {
        self.0.as_deref().filter(|branch| branch.is_red)
    }

    /// Colours the root of this red-black tree red or black. Does nothing if the tree is empty.
    fn paint(&mut self, is_red: bool) {
        if let Some(branch) = &mut self.0 {
            branch.is_red = is_red;
        }
    }
}
