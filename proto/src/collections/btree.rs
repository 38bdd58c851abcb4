//! A copy-on-write B+ tree: a sorted map whose clones share their nodes.
//!
//! Wide nodes keep the tree shallow and neighbouring keys contiguous. A change copies only the
//! shared nodes on its path from the root.

pub(super) mod drain;
pub(crate) mod spare;

use alloc::{sync::Arc, vec::Vec};
use core::{borrow::Borrow, cmp::Ordering, fmt, iter, ops::Bound, slice};

/// The maximum number of entries in a leaf, and of children in a branch.
const WIDTH: usize = if cfg!(test) { 8 } else { 32 };

/// A sorted map with constant-time clones.
#[derive(Clone)]
pub struct Tree<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

/// A B+ tree node. All leaves have the same depth, and only the root can be empty.
#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

#[derive(Clone)]
struct Child<K, V> {
    /// The separator: at most every key in this child, and greater than every key in earlier ones.
    /// Unused for the first child.
    from: K,
    /// The number of entries in this subtree.
    len: usize,
    node: Arc<Node<K, V>>,
}

impl<K: Ord + Clone, V: Clone> Tree<K, V> {
    /// Returns the number of keys.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns true if the tree is empty.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Leaf(entries) => {
                    let at = search(entries, |(at, _)| at.borrow().cmp(key)).ok()?;
                    return entries.get(at).map(|(_, value)| value);
                }
                Node::Branch(children) => node = &children[child_index(children, key)].node,
            }
        }
    }

    /// Returns the value of a key, after copying the shared nodes on the path to it.
    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let mut node = &mut self.root;
        loop {
            match Arc::make_mut(node) {
                Node::Leaf(entries) => {
                    let at = search(entries, |(at, _)| at.cmp(key)).ok()?;
                    return entries.get_mut(at).map(|(_, value)| value);
                }
                Node::Branch(children) => {
                    let at = child_index(children, key);
                    node = &mut children[at].node;
                }
            }
        }
    }

    /// Returns true if the tree contains `key`.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Sets the value of a key, and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (before, split) = Arc::make_mut(&mut self.root).insert(key, value);
        self.len += usize::from(before.is_none());
        if let Some(right) = split {
            let node = core::mem::replace(&mut self.root, Arc::new(Node::Branch(Vec::new())));
            let left = Child { from: right.from.clone(), len: self.len - right.len, node };
            self.root = Arc::new(Node::Branch(Vec::from([left, right])));
        }
        before
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        // Check first, so that removing an absent key copies no nodes.
        self.get(key)?;
        let before = Arc::make_mut(&mut self.root).remove(key);
        self.len -= usize::from(before.is_some());
        if self.is_empty() {
            *self = Self::default();
        }
        while let Node::Branch(children) = &*self.root
            && let [only] = &children[..]
        {
            self.root = Arc::clone(&only.node);
        }
        before
    }

    /// The lowest key with its value.
    pub(super) fn first(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// The highest key with its value.
    pub(super) fn last(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    /// Returns the key at an index of the key order, with its value.
    pub fn nth(&self, index: usize) -> Option<(&K, &V)> {
        self.between(index.min(self.len), self.len).next()
    }

    /// Returns the number of keys less than `key`, and its value.
    pub fn locate(&self, key: &K) -> (usize, Option<&V>) {
        let (before, entries) = self.leaf_of(key);
        match search(entries, |(at, _)| at.cmp(key)) {
            Ok(at) => (before + at, Some(&entries[at].1)),
            Err(at) => (before + at, None),
        }
    }

    /// All keys with their values, in order.
    pub(crate) fn iter(&self) -> Range<'_, K, V> {
        self.between(0, self.len)
    }

    /// All values, in the order of their keys.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The keys between two bounds with their values, in order.
    pub(crate) fn range<Q: Ord + ?Sized>(&self, from: Bound<&Q>, to: Bound<&Q>) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let from = match from {
            Bound::Included(key) => self.rank(key, false),
            Bound::Excluded(key) => self.rank(key, true),
            Bound::Unbounded => 0,
        };
        let to = match to {
            Bound::Included(key) => self.rank(key, true),
            Bound::Excluded(key) => self.rank(key, false),
            Bound::Unbounded => self.len,
        };
        self.between(from, to.max(from))
    }

    fn between(&self, from: usize, to: usize) -> Range<'_, K, V> {
        Range { root: &self.root, from, to, front: [].iter(), back: [].iter() }
    }

    /// Returns the number of keys less than `key`, or less than or equal to it if `or_same` is set.
    fn rank<Q: Ord + ?Sized>(&self, key: &Q, or_same: bool) -> usize
    where
        K: Borrow<Q>,
    {
        let (before, entries) = self.leaf_of(key);
        match search(entries, |(at, _)| at.borrow().cmp(key)) {
            Ok(at) => before + at + usize::from(or_same),
            Err(at) => before + at,
        }
    }

    /// Returns the number of keys before the leaf that `key` belongs in, and that leaf.
    fn leaf_of<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, &[(K, V)])
    where
        K: Borrow<Q>,
    {
        let (mut node, mut before) = (&*self.root, 0);
        loop {
            match node {
                Node::Leaf(entries) => return (before, entries),
                Node::Branch(children) => {
                    let at = child_index(children, key);
                    before += children[..at].iter().map(|child| child.len).sum::<usize>();
                    node = &children[at].node;
                }
            }
        }
    }
}

/// Bulk-loads a tree from entries in ascending key order.
pub(super) struct BulkLoader<K, V> {
    leaf: Vec<(K, V)>,
    leaves: Vec<Child<K, V>>,
}

impl<K: Ord + Clone, V: Clone> BulkLoader<K, V> {
    /// Appends an entry. Returns false if its key is not greater than the previous one.
    pub(super) fn push(&mut self, key: K, value: V) -> bool {
        if self.leaf.last().is_some_and(|(last, _)| *last >= key) {
            return false;
        }
        if self.leaf.len() == WIDTH {
            self.close(Vec::with_capacity(WIDTH));
        }
        self.leaf.push((key, value));
        true
    }

    fn close(&mut self, next: Vec<(K, V)>) {
        let entries = core::mem::replace(&mut self.leaf, next);
        let Some((from, _)) = entries.first() else { return };
        let (from, len) = (from.clone(), entries.len());
        self.leaves.push(Child { from, len, node: Arc::new(Node::Leaf(entries)) });
    }

    /// Builds the tree from the appended entries.
    pub(super) fn finish(mut self) -> Tree<K, V> {
        self.close(Vec::new());
        let mut nodes = self.leaves;
        while nodes.len() > 1 {
            let mut all = nodes.into_iter();
            nodes = Vec::new();
            while let Some(first) = all.next() {
                let from = first.from.clone();
                let children: Vec<_> =
                    iter::once(first).chain(all.by_ref().take(WIDTH - 1)).collect();
                let len = children.iter().map(|child| child.len).sum();
                nodes.push(Child { from, len, node: Arc::new(Node::Branch(children)) });
            }
        }
        nodes.pop().map_or_else(Tree::default, |Child { len, node, .. }| Tree { root: node, len })
    }
}

impl<K, V> Default for BulkLoader<K, V> {
    fn default() -> Self {
        Self { leaf: Vec::new(), leaves: Vec::new() }
    }
}

/// Returns the index of the child whose key range contains `key`.
fn child_index<K: Borrow<Q>, V, Q: Ord + ?Sized>(children: &[Child<K, V>], key: &Q) -> usize {
    search(&children[1..], |child| child.from.borrow().cmp(key)).map_or_else(|at| at, |at| at + 1)
}

/// Like `binary_search_by`, but scans forwards in strides. Its loads do not depend on each other, so
/// a node that is not in the cache costs about one miss and not five.
#[inline]
fn search<T>(all: &[T], compare: impl Fn(&T) -> Ordering) -> Result<usize, usize> {
    const STRIDE: usize = 4;
    let mut at = 0;
    while all.get(at + STRIDE - 1).is_some_and(|last| compare(last).is_lt()) {
        at += STRIDE;
    }
    loop {
        match all.get(at).map(&compare) {
            Some(Ordering::Less) => at += 1,
            Some(Ordering::Equal) => return Ok(at),
            Some(Ordering::Greater) | None => return Err(at),
        }
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// Returns the number of direct entries or children of this node.
    fn width(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.len(),
        }
    }

    /// Sets the value of a key. Returns the previous value, and the right half of this node if it
    /// was split.
    fn insert(&mut self, key: K, value: V) -> (Option<V>, Option<Child<K, V>>) {
        match self {
            Self::Leaf(entries) => match search(entries, |(at, _)| at.cmp(&key)) {
                Ok(at) => (Some(core::mem::replace(&mut entries[at].1, value)), None),
                Err(at) => {
                    let split = insert(entries, at, (key, value)).map(|right| Child {
                        from: right[0].0.clone(),
                        len: right.len(),
                        node: Arc::new(Self::Leaf(right)),
                    });
                    (None, split)
                }
            },
            Self::Branch(children) => {
                let at = child_index(children, &key);
                let child = &mut children[at];
                let (before, split) = Arc::make_mut(&mut child.node).insert(key, value);
                child.len += usize::from(before.is_none());
                let Some(right) = split else { return (before, None) };
                child.len -= right.len;
                let split = insert(children, at + 1, right).map(|right| Child {
                    from: right[0].from.clone(),
                    len: right.iter().map(|child| child.len).sum(),
                    node: Arc::new(Self::Branch(right)),
                });
                (before, split)
            }
        }
    }

    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Leaf(entries) => {
                let at = search(entries, |(at, _)| at.borrow().cmp(key)).ok()?;
                Some(entries.remove(at).1)
            }
            Self::Branch(children) => {
                let at = child_index(children, key);
                let child = &mut children[at];
                let before = Arc::make_mut(&mut child.node).remove(key)?;
                child.len -= 1;
                if child.len == 0 {
                    children.remove(at);
                } else if child.node.width() < WIDTH / 4 {
                    join(children, at);
                }
                Some(before)
            }
        }
    }

    /// Appends the contents of the right sibling, whose separator is `from`.
    fn append(&mut self, next: &Self, from: &K) {
        match (self, next) {
            (Self::Leaf(entries), Self::Leaf(next)) => entries.extend_from_slice(next),
            (Self::Branch(children), Self::Branch(next)) => {
                let begin = children.len();
                children.extend_from_slice(next);
                // The separator of a first child is unused, so set it now that it has a
                // predecessor.
                if let Some(first) = children.get_mut(begin) {
                    first.from = from.clone();
                }
            }
            _ => unreachable!("all leaves are equally far from the root"),
        }
    }
}

/// Inserts an element, and returns the right half if the node was full and had to be split.
fn insert<T>(all: &mut Vec<T>, at: usize, new: T) -> Option<Vec<T>> {
    if all.len() < WIDTH {
        all.insert(at, new);
        return None;
    }
    // Split at the end when appending, so that sequential inserts leave full nodes.
    let half = if at == WIDTH { WIDTH } else { WIDTH / 2 };
    let mut right = Vec::with_capacity(WIDTH);
    right.extend(all.drain(half..));
    if at > half || half == WIDTH {
        right.insert(at - half, new);
    } else {
        all.insert(at, new);
    }
    Some(right)
}

/// Merges an underfull child with a sibling, if both fit in one node.
fn join<K: Ord + Clone, V: Clone>(children: &mut Vec<Child<K, V>>, at: usize) {
    let left = if at + 1 < children.len() { at } else { at.saturating_sub(1) };
    let Some([one, next]) = children.get_mut(left..left + 2) else { return };
    if one.node.width() + next.node.width() > WIDTH {
        return;
    }
    Arc::make_mut(&mut one.node).append(&next.node, &next.from);
    one.len += next.len;
    children.remove(left + 1);
}

/// An iterator over the entries between two positions of a tree, in order.
pub(crate) struct Range<'a, K, V> {
    root: &'a Node<K, V>,
    /// The first position that has not been loaded into `front` or `back`.
    from: usize,
    to: usize,
    front: slice::Iter<'a, (K, V)>,
    back: slice::Iter<'a, (K, V)>,
}

impl<'a, K, V> Range<'a, K, V> {
    /// Returns the entries of the leaf that contains position `at`, and the offset within it.
    fn leaf(&self, mut at: usize) -> (&'a [(K, V)], usize) {
        let mut node = self.root;
        loop {
            match node {
                Node::Leaf(entries) => return (entries, at),
                Node::Branch(children) => {
                    let child = children.iter().find(|child| {
                        let here = at < child.len;
                        at -= if here { 0 } else { child.len };
                        here
                    });
                    match child {
                        Some(child) => node = &child.node,
                        None => return (&[], 0),
                    }
                }
            }
        }
    }
}

impl<'a, K, V> Iterator for Range<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.front.as_slice().is_empty() && self.from < self.to {
            let (entries, skipped) = self.leaf(self.from);
            let end = entries.len().min(skipped + self.to - self.from);
            self.front = entries[skipped..end].iter();
            self.from += end - skipped;
        }
        let (key, value) = self.front.next().or_else(|| self.back.next())?;
        Some((key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.front.len() + (self.to - self.from) + self.back.len();
        (left, Some(left))
    }
}

impl<K, V> DoubleEndedIterator for Range<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.back.as_slice().is_empty() && self.from < self.to {
            let (entries, last) = self.leaf(self.to - 1);
            let begin = last + 1 - (last + 1).min(self.to - self.from);
            self.back = entries[begin..=last].iter();
            self.to -= last + 1 - begin;
        }
        let (key, value) = self.back.next_back().or_else(|| self.front.next_back())?;
        Some((key, value))
    }
}

impl<K, V> ExactSizeIterator for Range<'_, K, V> {}

impl<K, V> Default for Tree<K, V> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for Tree<K, V> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.root, &other.root) || self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for Tree<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for Tree<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::{BTreeMap, VecDeque};
    use core::ops::RangeBounds as _;

    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn bound() -> impl Strategy<Value = Bound<u16>> {
        prop_oneof![
            (0..600_u16).prop_map(Bound::Included),
            (0..600_u16).prop_map(Bound::Excluded),
            Just(Bound::Unbounded),
        ]
    }

    /// Asserts that only the root is empty and that all subtree sizes are correct. Returns the
    /// size.
    fn check(node: &Node<u16, u16>, is_root: bool) -> usize {
        assert!(node.width() <= WIDTH && (is_root || node.width() > 0));
        match node {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => {
                assert!(!is_root || children.len() > 1);
                children.iter().for_each(|child| assert_eq!(check(&child.node, false), child.len));
                children.iter().map(|child| child.len).sum()
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(100))]

        /// Insertions and removals match a `BTreeMap`, and do not affect earlier clones.
        #[test]
        fn a_tree_is_a_sorted_map(
            runs in vec((any::<bool>(), 0..600_u16, 0..200_u16, prop_oneof![Just(1), Just(7)]), 0..20),
            from in bound(),
            to in bound(),
            ends in vec(any::<bool>(), 0..50),
        ) {
            let (mut tree, mut model) = (Tree::default(), BTreeMap::new());
            for (insert, begin, count, step) in runs {
                let (copy, before) = (tree.clone(), model.clone());
                for key in (0..count).map(|at| (begin + at * step) % 600) {
                    if insert {
                        prop_assert_eq!(tree.insert(key, count), model.insert(key, count));
                    } else {
                        prop_assert_eq!(tree.remove(&key), model.remove(&key));
                    }
                }
                prop_assert_eq!(check(&tree.root, true), model.len());
                prop_assert!(tree.len() == model.len() && tree.iter().eq(&model));
                prop_assert!(copy.iter().eq(&before), "a copy stays as it was");
                prop_assert!((0..600).all(|key| tree.get(&key) == model.get(&key)));
            }
            let inside = |key: &u16| (from, to).contains(key);
            let mut expected: VecDeque<_> =
                model.iter().filter(|(key, _)| inside(key)).collect();
            let mut range = tree.range(from.as_ref(), to.as_ref());
            for back in ends {
                prop_assert_eq!(range.len(), expected.len());
                let (entry, model) = if back {
                    (range.next_back(), expected.pop_back())
                } else {
                    (range.next(), expected.pop_front())
                };
                prop_assert_eq!(entry, model);
            }
            prop_assert!(range.eq(expected));
            let mut loader = BulkLoader::default();
            prop_assert!(model.iter().all(|(key, value)| loader.push(*key, *value)));
            prop_assert!(model.is_empty() || !loader.push(0, 0));
            let made = loader.finish();
            prop_assert_eq!(check(&made.root, true), model.len());
            prop_assert!(made == tree && made.len() == tree.len());
        }
    }
}
