//! Reuses the leaves of a discarded clone for the copies that later changes make (MEM-09).
//!
//! An allocator with an arena per thread puts a copy into the arena of the current thread, and leaves
//! a hole in that of the original. Holes of less than a page cannot be returned to the system, so
//! changes all over a tree would make each arena as large as the tree.

use alloc::{sync::Arc, vec::Vec};

use super::{Node, Tree, WIDTH, child_index};

/// The entries from which the copied share of a tree is estimated.
const SAMPLES: usize = 256;

/// Empty leaves. They are not part of a value: a clone has none, and all are equal.
pub(crate) struct SpareLeaves<K, V>(Vec<Arc<Node<K, V>>>);

impl<K: Ord + Clone, V: Clone> SpareLeaves<K, V> {
    /// Drops `old`, and keeps the leaves that only it has, for changes of `current`.
    pub(crate) fn collect(&mut self, old: Tree<K, V>, current: &Tree<K, V>) {
        let mut nodes = Vec::from([old.root]);
        while let Some(mut node) = nodes.pop() {
            match Arc::get_mut(&mut node) {
                Some(Node::Leaf(entries)) => {
                    entries.clear();
                    self.0.push(node);
                }
                Some(Node::Branch(children)) => {
                    nodes.extend(children.drain(..).map(|child| child.node));
                }
                None => {}
            }
        }
        // Enough for a copy of a tree whose leaves are half full.
        self.0.truncate(2 * current.len / WIDTH);
    }

    /// Takes the leaves of a clone that is being discarded.
    pub(crate) fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// Estimates the memory of the leaves.
    pub(crate) const fn bytes(&self) -> u64 {
        (self.0.len() * WIDTH * size_of::<(K, V)>()) as u64
    }

    /// Prepares a change of `key`: copies its leaf into a spare one, if a clone shares it.
    pub(crate) fn unshare(&mut self, tree: &mut Tree<K, V>, key: &K) {
        if self.0.is_empty() {
            return;
        }
        let mut node = &mut tree.root;
        while matches!(**node, Node::Branch(_)) {
            let Node::Branch(children) = Arc::make_mut(node) else { return };
            let at = child_index(children, key);
            node = &mut children[at].node;
        }
        if Arc::strong_count(node) > 1
            && let Node::Leaf(entries) = &**node
            && let Some(mut spare) = self.0.pop()
            && let Some(Node::Leaf(copy)) = Arc::get_mut(&mut spare)
        {
            copy.reserve_exact(entries.len());
            copy.extend_from_slice(entries);
            *node = spare;
        }
    }
}

impl<K: Ord + Clone, V: Clone> Tree<K, V> {
    /// Estimates the memory of the leaves that this clone of `original` no longer shares with it,
    /// without the entries by which it is larger.
    pub(crate) fn copied_bytes(&self, original: &Self) -> u64 {
        let stride = self.len.div_ceil(SAMPLES).max(WIDTH);
        let samples = (0..self.len).step_by(stride).filter_map(|index| self.nth(index));
        let is_shared = |key: &K| core::ptr::eq(self.leaf_of(key).1, original.leaf_of(key).1);
        let shared = samples.filter(|(key, _)| is_shared(key)).count() * stride;
        (self.len.min(original.len).saturating_sub(shared) * size_of::<(K, V)>()) as u64
    }
}

impl<K, V> Default for SpareLeaves<K, V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K, V> Clone for SpareLeaves<K, V> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl<K, V> PartialEq for SpareLeaves<K, V> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<K, V> Eq for SpareLeaves<K, V> {}
