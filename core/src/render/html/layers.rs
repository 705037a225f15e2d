//! Boxes in layers, each below all that it comes after, and the lines between them. Geometry, and no words.
//!
//! The layer of a box is the longest way to it. A line that passes a layer has a place there like a box, so that it crosses
//! none. Places are ordered, and then moved, towards the middle of what they are joined to (the method of Sugiyama).

/// Width of a box.
pub(super) const WIDTH: f64 = 256.0;

/// Width that a line takes where it passes a layer.
const BEND: f64 = 12.0;

/// Room between neighbours in a layer, and between layers.
const GAP: (f64, f64) = (16.0, 34.0);

/// How often places are ordered, and then moved: few plans change after the tenth time. The last time is downwards, by what is
/// above alone, so that steps which follow each other stand below each other.
const SWEEPS: (usize, usize) = (12, 13);

/// Places a picture has at most, bends included: nobody follows lines through more, and sorting them takes its time.
const PLACES_MAX: usize = 3_000;

/// Where everything is, in pixels.
pub(super) struct Picture {
    /// Its width and height.
    pub(super) size: (f64, f64),
    /// The upper left corner of each box.
    pub(super) corners: Vec<(f64, f64)>,
    /// For each line, the boxes it leads from and to, and its way as an SVG path.
    pub(super) lines: Vec<(usize, usize, String)>,
}

/// A box, or a line where it passes a layer.
struct Place {
    layer: usize,
    width: f64,
    middle: f64,
    above: Vec<usize>,
    below: Vec<usize>,
}

/// Boxes by their heights and by what each comes after, each later than all of those. They keep within `room` from left to
/// right if they can. `None`: they are too many.
pub(super) fn arranged(heights: &[f64], after: &[&[usize]], room: f64) -> Option<Picture> {
    let mut places: Vec<Place> = Vec::new();
    for befores in after {
        let layer = befores.iter().map(|it| places[*it].layer + 1).max().unwrap_or(0);
        places.push(place(layer, WIDTH));
    }
    let mut routes = Vec::new();
    for (to, from) in
        after.iter().enumerate().flat_map(|(to, all)| all.iter().map(move |it| (to, *it)))
    {
        let mut route = vec![from];
        for layer in places[from].layer + 1..places[to].layer {
            route.push(places.len());
            places.push(place(layer, BEND));
        }
        route.push(to);
        for pair in route.windows(2) {
            places[pair[0]].below.push(pair[1]);
            places[pair[1]].above.push(pair[0]);
        }
        routes.push(route);
        if places.len() > PLACES_MAX {
            return None;
        }
    }
    let mut rows: Vec<Vec<usize>> = Vec::new();
    for (at, place) in places.iter().enumerate() {
        rows.resize(rows.len().max(place.layer + 1), Vec::new());
        rows[place.layer].push(at);
    }
    settle(&mut places, &mut rows, room);
    Some(drawn(heights, &places, &rows, &routes))
}

fn place(layer: usize, width: f64) -> Place {
    Place { layer, width, middle: 0.0, above: Vec::new(), below: Vec::new() }
}

/// Orders the places of each row and moves them to where lines are short.
fn settle(places: &mut [Place], rows: &mut [Vec<usize>], room: f64) {
    let width = |row: &Vec<usize>| row.iter().map(|it| places[*it].width + GAP.0).sum::<f64>();
    let room = rows.iter().map(width).fold(room, f64::max);
    for row in rows.iter() {
        let wishes = vec![0.0; row.len()];
        spread(places, row, wishes, room);
    }
    for sweep in 0..SWEEPS.0 + SWEEPS.1 {
        let is_down = sweep % 2 == 0;
        let order: Vec<usize> =
            if is_down { (0..rows.len()).collect() } else { (0..rows.len()).rev().collect() };
        for layer in order {
            let wish = |it: &usize| {
                let place = &places[*it];
                let is_ordered = sweep >= SWEEPS.0 && sweep + 1 < SWEEPS.0 + SWEEPS.1;
                let near: Vec<usize> = match (is_ordered, is_down) {
                    (true, _) => place.above.iter().chain(&place.below).copied().collect(),
                    (false, true) => place.above.clone(),
                    (false, false) => place.below.clone(),
                };
                let sum: f64 = near.iter().map(|it| places[*it].middle).sum();
                #[expect(clippy::cast_precision_loss, reason = "a few thousand")]
                if near.is_empty() { place.middle } else { sum / near.len() as f64 }
            };
            let mut wishes: Vec<(f64, usize)> =
                rows[layer].iter().map(|it| (wish(it), *it)).collect();
            if sweep < SWEEPS.0 {
                wishes.sort_by(|one, other| one.0.total_cmp(&other.0));
            }
            rows[layer] = wishes.iter().map(|(_, it)| *it).collect();
            let wishes: Vec<f64> = wishes.into_iter().map(|(wish, _)| wish).collect();
            spread(places, &rows[layer], wishes, room);
        }
    }
}

/// Gives the places of a row their middles, as near to what each wishes as the others and the room let it: halfway between all
/// moved to the right as far as needed and all moved to the left.
fn spread(places: &mut [Place], row: &[usize], mut wishes: Vec<f64>, room: f64) {
    let width = |at: usize| places[row[at]].width + GAP.0;
    let apart = |at: usize| f64::midpoint(width(at - 1), width(at));
    let needed: f64 = (0..row.len()).map(width).sum();
    let mut least = -room / 2.0;
    for (at, wish) in wishes.iter_mut().enumerate() {
        let middle = least + width(at) / 2.0;
        *wish = wish.clamp(middle, middle + (room - needed).max(0.0));
        least += width(at);
    }
    let (mut right, mut left) = (wishes.clone(), wishes);
    for at in 1..row.len() {
        right[at] = right[at].max(right[at - 1] + apart(at));
    }
    for at in (1..row.len()).rev() {
        left[at - 1] = left[at - 1].min(left[at] - apart(at));
    }
    for (at, place) in row.iter().enumerate() {
        places[*place].middle = f64::midpoint(right[at], left[at]);
    }
}

fn drawn(heights: &[f64], places: &[Place], rows: &[Vec<usize>], routes: &[Vec<usize>]) -> Picture {
    let height = |it: &usize| heights.get(*it).copied().unwrap_or(0.0);
    // Where each row begins and ends.
    let (mut spans, mut top) = (Vec::new(), 1.0);
    for row in rows {
        let bottom = top + row.iter().map(height).fold(0.0, f64::max);
        spans.push((top, bottom));
        top = bottom + GAP.1;
    }
    let edge = |side: f64| places.iter().map(move |it| side.mul_add(it.width / 2.0, it.middle));
    let (left, right) = (edge(-1.0).fold(f64::MAX, f64::min), edge(1.0).fold(f64::MIN, f64::max));
    let middle = |it: usize| places[it].middle - left + 1.0;
    let path = |route: &Vec<usize>| {
        let first = route[0];
        let mut path =
            format!("M{:.0} {:.0}", middle(first), spans[places[first].layer].0 + height(&first));
        for pair in route.windows(2) {
            let (from, to) = (spans[places[pair[0]].layer].1, spans[places[pair[1]].layer].0);
            let (x, next, half) = (middle(pair[0]), middle(pair[1]), f64::midpoint(from, to));
            path.push_str(&format!(
                "V{from:.0}C{x:.0} {half:.0} {next:.0} {half:.0} {next:.0} {to:.0}"
            ));
        }
        (first, route[route.len() - 1], path)
    };
    Picture {
        size: (right - left + 2.0, top - GAP.1 + 1.0),
        corners: (0..heights.len())
            .map(|it| (middle(it) - WIDTH / 2.0, spans[places[it].layer].0))
            .collect(),
        lines: routes.iter().map(path).collect(),
    }
}
