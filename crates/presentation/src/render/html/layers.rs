//! A layered graph layout (Sugiyama's method), which places each box below all its dependencies.
//!
//! A box's layer is the length of the longest path to it. An edge that passes through a layer gets
//! a dummy vertex there, so that it crosses no box. Vertices are sorted, and then moved, towards
//! the mean position of their neighbours.

/// The width of a box in pixels.
pub(super) const WIDTH: f64 = 256.0;

const DUMMY_WIDTH: f64 = 12.0;

/// The horizontal gap between the boxes of a layer, in pixels.
const BOX_GAP: f64 = 16.0;

/// The vertical gap between layers, in pixels.
const LAYER_GAP: f64 = 34.0;

/// The number of layout passes that sort vertices. Few layouts change after ten passes.
const SORTING_SWEEPS: usize = 12;

/// The number of all layout passes. Those after the sorting only position vertices. The last pass
/// runs downwards and uses only the vertices above, so that consecutive steps line up vertically.
const SWEEPS: usize = SORTING_SWEEPS + 13;

/// The maximum number of vertices, including dummies. A larger graph is unreadable and slow to
/// sort.
const VERTICES_MAX: usize = 3_000;

/// The computed layout, in pixels.
pub(super) struct GraphLayout {
    pub(super) width: f64,
    pub(super) height: f64,
    /// The upper left corner of each box.
    pub(super) corners: Vec<(f64, f64)>,
    pub(super) edges: Vec<EdgePath>,
}

/// The SVG path of the edge between two boxes.
pub(super) struct EdgePath {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) path: String,
}

/// A box, or a dummy vertex where an edge passes through a layer.
struct Vertex {
    layer: usize,
    width: f64,
    center: f64,
    above: Vec<usize>,
    below: Vec<usize>,
}

/// Lays out boxes, given their heights and dependencies in topological order. The layout fits in
/// the width `max_width` if possible. Returns `None` if there are too many vertices.
pub(super) fn arrange(heights: &[f64], after: &[&[usize]], max_width: f64) -> Option<GraphLayout> {
    let mut vertices: Vec<Vertex> = Vec::new();
    for dependencies in after {
        let layer = dependencies
            .iter()
            .map(|dependency| vertices[*dependency].layer + 1)
            .max()
            .unwrap_or(0);
        vertices.push(vertex(layer, WIDTH));
    }
    let mut routes = Vec::new();
    for (to, from) in
        after.iter().enumerate().flat_map(|(to, all)| all.iter().map(move |from| (to, *from)))
    {
        let mut route = vec![from];
        for layer in vertices[from].layer + 1..vertices[to].layer {
            route.push(vertices.len());
            vertices.push(vertex(layer, DUMMY_WIDTH));
        }
        route.push(to);
        for pair in route.windows(2) {
            vertices[pair[0]].below.push(pair[1]);
            vertices[pair[1]].above.push(pair[0]);
        }
        routes.push(route);
        if vertices.len() > VERTICES_MAX {
            return None;
        }
    }
    let mut rows: Vec<Vec<usize>> = Vec::new();
    for (at, vertex) in vertices.iter().enumerate() {
        rows.resize(rows.len().max(vertex.layer + 1), Vec::new());
        rows[vertex.layer].push(at);
    }
    position_rows(&mut vertices, &mut rows, max_width);
    Some(build_layout(heights, &vertices, &rows, &routes))
}

fn vertex(layer: usize, width: f64) -> Vertex {
    Vertex { layer, width, center: 0.0, above: Vec::new(), below: Vec::new() }
}

/// Sorts and positions the vertices of each row so that edges are short.
fn position_rows(vertices: &mut [Vertex], rows: &mut [Vec<usize>], max_width: f64) {
    let width =
        |row: &Vec<usize>| row.iter().map(|index| vertices[*index].width + BOX_GAP).sum::<f64>();
    let max_width = rows.iter().map(width).fold(max_width, f64::max);
    for row in rows.iter() {
        let targets = vec![0.0; row.len()];
        spread(vertices, row, targets, max_width);
    }
    for sweep in 0..SWEEPS {
        let is_down = sweep % 2 == 0;
        let order: Vec<usize> =
            if is_down { (0..rows.len()).collect() } else { (0..rows.len()).rev().collect() };
        for layer in order {
            let target = |index: &usize| {
                let vertex = &vertices[*index];
                let is_ordered = sweep >= SORTING_SWEEPS && sweep + 1 < SWEEPS;
                let neighbours: Vec<usize> = match (is_ordered, is_down) {
                    (true, _) => vertex.above.iter().chain(&vertex.below).copied().collect(),
                    (false, true) => vertex.above.clone(),
                    (false, false) => vertex.below.clone(),
                };
                let sum: f64 = neighbours.iter().map(|neighbour| vertices[*neighbour].center).sum();
                #[expect(
                    clippy::cast_precision_loss,
                    reason = "the values are at most a few thousand"
                )]
                if neighbours.is_empty() { vertex.center } else { sum / neighbours.len() as f64 }
            };
            let mut targets: Vec<(f64, usize)> =
                rows[layer].iter().map(|index| (target(index), *index)).collect();
            if sweep < SORTING_SWEEPS {
                targets.sort_by(|one, other| one.0.total_cmp(&other.0));
            }
            rows[layer] = targets.iter().map(|(_, index)| *index).collect();
            let targets: Vec<f64> = targets.into_iter().map(|(target, _)| target).collect();
            spread(vertices, &rows[layer], targets, max_width);
        }
    }
}

/// Positions a row's vertices as close to `targets` as their neighbours and `max_width` allow.
/// Overlaps are resolved once by shifting right and once by shifting left, and each vertex takes
/// the average of both positions.
fn spread(vertices: &mut [Vertex], row: &[usize], mut targets: Vec<f64>, max_width: f64) {
    let width = |at: usize| vertices[row[at]].width + BOX_GAP;
    let min_distance = |at: usize| f64::midpoint(width(at - 1), width(at));
    let needed: f64 = (0..row.len()).map(width).sum();
    let mut least = -max_width / 2.0;
    for (at, target) in targets.iter_mut().enumerate() {
        let center = least + width(at) / 2.0;
        *target = target.clamp(center, center + (max_width - needed).max(0.0));
        least += width(at);
    }
    let (mut right, mut left) = (targets.clone(), targets);
    for at in 1..row.len() {
        right[at] = right[at].max(right[at - 1] + min_distance(at));
    }
    for at in (1..row.len()).rev() {
        left[at - 1] = left[at - 1].min(left[at] - min_distance(at));
    }
    for (at, vertex) in row.iter().enumerate() {
        vertices[*vertex].center = f64::midpoint(right[at], left[at]);
    }
}

fn build_layout(
    heights: &[f64],
    vertices: &[Vertex],
    rows: &[Vec<usize>],
    routes: &[Vec<usize>],
) -> GraphLayout {
    let height = |index: &usize| heights.get(*index).copied().unwrap_or(0.0);
    // The top and the bottom of each row.
    let (mut spans, mut top) = (Vec::new(), 1.0);
    for row in rows {
        let bottom = top + row.iter().map(height).fold(0.0, f64::max);
        spans.push((top, bottom));
        top = bottom + LAYER_GAP;
    }
    let edge = |side: f64| {
        vertices.iter().map(move |vertex| side.mul_add(vertex.width / 2.0, vertex.center))
    };
    let (left, right) = (edge(-1.0).fold(f64::MAX, f64::min), edge(1.0).fold(f64::MIN, f64::max));
    let center = |index: usize| vertices[index].center - left + 1.0;
    let path = |route: &Vec<usize>| {
        let first = route[0];
        let mut path =
            format!("M{:.0} {:.0}", center(first), spans[vertices[first].layer].0 + height(&first));
        for pair in route.windows(2) {
            let (from, to) = (spans[vertices[pair[0]].layer].1, spans[vertices[pair[1]].layer].0);
            let (x, next, half) = (center(pair[0]), center(pair[1]), f64::midpoint(from, to));
            path.push_str(&format!(
                "V{from:.0}C{x:.0} {half:.0} {next:.0} {half:.0} {next:.0} {to:.0}"
            ));
        }
        EdgePath { from: first, to: route[route.len() - 1], path }
    };
    GraphLayout {
        width: right - left + 2.0,
        height: top - LAYER_GAP + 1.0,
        corners: (0..heights.len())
            .map(|index| (center(index) - WIDTH / 2.0, spans[vertices[index].layer].0))
            .collect(),
        edges: routes.iter().map(path).collect(),
    }
}
