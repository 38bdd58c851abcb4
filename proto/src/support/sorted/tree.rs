//! The order of a large table's slots.

use alloc::{boxed::Box, vec::Vec};

use super::layout::release_spare;

pub(super) const LEFT: usize = 0;
pub(super) const RIGHT: usize = 1;
/// The link to a missing node.
const NONE: u32 = u32::MAX;

/// An AVL tree with one node for each slot in `0..len`. It never sees a key.
///
/// As in a sorted vector, `len` is the position after the last slot.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    nodes: Vec<Node>,
    root: u32,
}

impl Tree {
    /// A tree in which the slots `0..len` are in ascending order.
    pub(super) fn ascending(len: usize) -> Box<Self> {
        let mut tree = Self { nodes: Vec::with_capacity(2 * len), root: NONE };
        for end in 0..len {
            tree.push_before(end);
        }
        Box::new(tree)
    }

    /// The slot at which a search begins. It is out of bounds if the tree is empty.
    #[inline]
    pub(super) fn root(&self) -> usize {
        self.root as usize
    }

    /// The slot at which a search continues. It is out of bounds if there is no such child.
    #[inline]
    pub(super) fn child(&self, slot: usize, side: usize) -> usize {
        self.nodes[slot].children[side] as usize
    }

    /// The position next to `position`. The order is a ring, so `len` also precedes the first slot.
    pub(super) fn neighbour(&self, position: usize, side: usize) -> usize {
        let end = self.nodes.len();
        let below = if position == end { self.root } else { self.nodes[position].children[side] };
        if below != NONE {
            return self.outermost(below, 1 - side) as usize;
        }
        let mut child = NONE;
        let mut at = position as u32;
        while let Some(node) = self.nodes.get(at as usize) {
            if node.children[side] != child {
                return at as usize;
            }
            child = at;
            at = node.parent;
        }
        end
    }

    /// Adds the slot `len`, which directly precedes the position `next` in the order.
    pub(super) fn push_before(&mut self, next: usize) {
        assert!(self.nodes.len() < NONE as usize, "a table has fewer than 2^32 entries");
        let new = self.nodes.len() as u32;
        let smaller = self.nodes.get(next).map_or(self.root, |node| node.children[LEFT]);
        self.nodes.push(Node { children: [NONE; 2], parent: NONE, heights: [0; 2] });
        if self.root == NONE {
            self.root = new;
        } else if smaller == NONE {
            self.rebalance(next as u32, LEFT, new);
        } else {
            self.rebalance(self.outermost(smaller, RIGHT), RIGHT, new);
        }
    }

    /// Removes a slot and gives its number to the highest one, like [`Vec::swap_remove`].
    pub(super) fn swap_remove(&mut self, slot: usize) {
        let removed = slot as u32;
        match self.nodes[slot].children {
            [NONE, _] | [_, NONE] => self.unlink(removed),
            [_, right] => {
                let successor = self.outermost(right, LEFT);
                self.unlink(successor);
                self.renumber(removed, successor);
            }
        }
        let highest = self.nodes.len() as u32 - 1;
        if highest != removed {
            self.renumber(highest, removed);
        }
        self.nodes.pop();
        release_spare(&mut self.nodes);
    }

    fn outermost(&self, mut at: u32, side: usize) -> u32 {
        loop {
            match self.nodes[at as usize].children[side] {
                NONE => return at,
                child => at = child,
            }
        }
    }

    /// Takes a node with at most one child out of the tree.
    fn unlink(&mut self, at: u32) {
        let [left, right] = self.nodes[at as usize].children;
        debug_assert!(left == NONE || right == NONE);
        let (parent, side) = self.place(at);
        self.rebalance(parent, side, if left == NONE { right } else { left });
    }

    /// Puts the unlinked node `new` in the place of `old`.
    fn renumber(&mut self, old: u32, new: u32) {
        let (parent, side) = self.place(old);
        let node = self.nodes[old as usize];
        self.nodes[new as usize] = node;
        self.link(parent, side, new);
        for child in node.children {
            if let Some(child) = self.nodes.get_mut(child as usize) {
                child.parent = new;
            }
        }
    }

    /// Links a subtree whose height has changed by one, and restores the balance above it.
    fn rebalance(&mut self, mut at: u32, mut side: usize, mut subtree: u32) {
        while at != NONE {
            let height = self.nodes[at as usize].height();
            self.link(at, side, subtree);
            let node = self.nodes[at as usize];
            let is_balanced = node.heights[LEFT].abs_diff(node.heights[RIGHT]) <= 1;
            if is_balanced && node.height() == height {
                return;
            }
            let above = self.place(at);
            subtree = if is_balanced { at } else { self.balance(at) };
            (at, side) = above;
        }
        self.link(NONE, side, subtree);
    }

    /// Balances a node whose subtrees differ by two. Returns the new top, which the caller links.
    fn balance(&mut self, at: u32) -> u32 {
        let node = self.nodes[at as usize];
        let tall = usize::from(node.heights[RIGHT] > node.heights[LEFT]);
        let child = node.children[tall];
        let heights = self.nodes[child as usize].heights;
        // A single rotation would only move a taller inner subtree to the other side.
        if heights[1 - tall] > heights[tall] {
            let top = self.rotate(child, 1 - tall);
            self.link(at, tall, top);
        }
        self.rotate(at, tall)
    }

    /// Lifts the child on `side` above `at`, and returns it.
    fn rotate(&mut self, at: u32, side: usize) -> u32 {
        let top = self.nodes[at as usize].children[side];
        self.link(at, side, self.nodes[top as usize].children[1 - side]);
        self.link(top, 1 - side, at);
        top
    }

    /// The parent of a node, and the side of it on which the node is.
    #[inline]
    fn place(&self, at: u32) -> (u32, usize) {
        let parent = self.nodes[at as usize].parent;
        let is_right = parent != NONE && self.nodes[parent as usize].children[RIGHT] == at;
        (parent, usize::from(is_right))
    }

    /// Makes `child` a subtree of `parent`, or the root if there is no parent.
    #[inline]
    fn link(&mut self, parent: u32, side: usize, child: u32) {
        let mut height = 0;
        if let Some(node) = self.nodes.get_mut(child as usize) {
            node.parent = parent;
            height = node.height();
        }
        if let Some(node) = self.nodes.get_mut(parent as usize) {
            node.children[side] = child;
            node.heights[side] = height;
        } else {
            self.root = child;
        }
    }

    /// Asserts that the links agree, every node is balanced, and spare memory was released.
    #[cfg(test)]
    pub(super) fn validate(&self) {
        assert!(self.nodes.capacity() <= 4 * self.nodes.len() + super::layout::FLAT_MAX);
        for (at, node) in (0..).zip(&self.nodes) {
            assert_eq!(node.parent == NONE, at == self.root);
            assert!(node.heights[LEFT].abs_diff(node.heights[RIGHT]) <= 1);
            for side in [LEFT, RIGHT] {
                let child = self.nodes.get(node.children[side] as usize);
                assert_eq!(child.is_none(), node.children[side] == NONE);
                assert!(child.is_none_or(|child| child.parent == at));
                assert_eq!(node.heights[side], child.map_or(0, Node::height));
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Node {
    children: [u32; 2],
    parent: u32,
    /// The heights of both subtrees, so that rebalancing reads no sibling.
    heights: [u8; 2],
}

impl Node {
    #[inline]
    fn height(&self) -> u8 {
        1 + self.heights[LEFT].max(self.heights[RIGHT])
    }
}
