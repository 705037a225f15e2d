//! A min-cost flow network with one edge per unit of flow.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

const NONE: u32 = u32::MAX;
const FAR: i64 = i64::MAX;

/// Each edge is followed by its reverse edge. The edges of a node form a linked list.
pub(crate) struct Graph {
    pub(crate) to: Vec<u32>,
    pub(crate) is_free: Vec<bool>,
    cost: Vec<i64>,
    after: Vec<u32>,
    pub(crate) first: Vec<u32>,
}

impl Graph {
    pub(crate) fn of(nodes: usize) -> Self {
        let (to, is_free, cost, after) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        Self { to, is_free, cost, after, first: vec![NONE; nodes] }
    }

    pub(crate) fn edge(&mut self, from: u32, to: u32, cost: i64) {
        for (from, to, cost, is_free) in [(from, to, cost, true), (to, from, -cost, false)] {
            let edge = u32::try_from(self.to.len()).unwrap_or(NONE);
            self.to.push(to);
            self.cost.push(cost);
            self.is_free.push(is_free);
            self.after.push(std::mem::replace(&mut self.first[from as usize], edge));
        }
    }

    pub(crate) fn edges(&self, node: u32) -> impl Iterator<Item = u32> + '_ {
        let some = |edge: u32| (edge != NONE).then_some(edge);
        let first = some(self.first[node as usize]);
        std::iter::successors(first, move |edge| some(self.after[*edge as usize]))
    }
}

/// Adds each node's reduced distance from the source to its price, up to the distance of `end`. `None` if `end` is unreachable.
pub(crate) fn dijkstra(graph: &Graph, source: u32, end: u32, prices: &mut [i64]) -> Option<()> {
    let mut far = vec![FAR; graph.first.len()];
    let mut ahead = BinaryHeap::from([Reverse((0, source))]);
    far[source as usize] = 0;
    while let Some(Reverse((here, node))) = ahead.pop() {
        if node == end {
            break;
        }
        if far[node as usize] < here {
            continue;
        }
        for edge in graph.edges(node).map(|edge| edge as usize).filter(|edge| graph.is_free[*edge])
        {
            let to = graph.to[edge];
            let gap = graph.cost[edge] + prices[node as usize] - prices[to as usize];
            if here + gap < far[to as usize] {
                far[to as usize] = here + gap;
                ahead.push(Reverse((here + gap, to)));
            }
        }
    }
    let most = far[end as usize];
    (most < FAR).then(|| {
        for (price, far) in prices.iter_mut().zip(far) {
            *price += far.min(most);
        }
    })
}

/// Sends a blocking flow along the cheapest paths. Returns whether there was a path.
pub(crate) fn use_up(graph: &mut Graph, source: u32, end: u32, prices: &[i64]) -> bool {
    let levels = levels(graph, source, end, prices);
    if levels[end as usize] == NONE {
        return false;
    }
    let mut next = graph.first.clone();
    let mut way: Vec<u32> = Vec::new();
    let mut node = source;
    loop {
        if node == end {
            for edge in way.drain(..) {
                graph.is_free[edge as usize] = false;
                graph.is_free[edge as usize ^ 1] = true;
            }
            node = source;
        }
        let edge = next[node as usize];
        if edge == NONE {
            let Some(back) = way.pop() else { return true };
            node = graph.to[back as usize ^ 1];
            next[node as usize] = graph.after[next[node as usize] as usize];
        } else if leads_on(graph, node, edge, prices)
            && levels[graph.to[edge as usize] as usize] == levels[node as usize] + 1
        {
            way.push(edge);
            node = graph.to[edge as usize];
        } else {
            next[node as usize] = graph.after[edge as usize];
        }
    }
}

fn levels(graph: &Graph, source: u32, end: u32, prices: &[i64]) -> Vec<u32> {
    let mut levels = vec![NONE; graph.first.len()];
    levels[source as usize] = 0;
    let mut queue = VecDeque::from([source]);
    while let Some(node) = queue.pop_front().filter(|node| *node != end) {
        for edge in graph.edges(node).filter(|edge| leads_on(graph, node, *edge, prices)) {
            let to = graph.to[edge as usize];
            if levels[to as usize] == NONE {
                levels[to as usize] = levels[node as usize] + 1;
                queue.push_back(to);
            }
        }
    }
    levels
}

fn leads_on(graph: &Graph, node: u32, edge: u32, prices: &[i64]) -> bool {
    let (edge, to) = (edge as usize, graph.to[edge as usize] as usize);
    let is_reached = prices[node as usize] < FAR && prices[to] < FAR;
    graph.is_free[edge] && is_reached && graph.cost[edge] + prices[node as usize] == prices[to]
}
