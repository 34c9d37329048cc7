//! Draws the edges of a graph in columns, with one row for each child.
//!
//! A line goes down from each child to the last child that waits for it. The row of a child joins the lines of all
//! children that it waits for.

/// A graph that needs more columns is drawn without lines.
const MAX_LANES: usize = 12;

/// Returns two texts for each child: the edges in its row, and those below it. All have the same width.
pub(super) fn rows(after: &[Vec<usize>]) -> Vec<[String; 2]> {
    let mut last_user = vec![None; after.len()];
    for (child, earlier) in after.iter().enumerate() {
        earlier.iter().for_each(|it| last_user[*it] = Some(child));
    }
    // The child whose line is in each column.
    let mut lanes: Vec<Option<usize>> = Vec::new();
    let mut rows = Vec::new();
    let mut above = None;
    for (child, earlier) in after.iter().enumerate() {
        let ends = |lane: &Option<usize>| lane.is_some_and(|it| last_user[it] == Some(child));
        // Directly below another child, it would seem to wait for that one.
        let is_free = |at: &usize| lanes.get(*at).is_none_or(Option::is_none) && above != Some(*at);
        let own = lanes.iter().position(ends).or_else(|| (0..).find(is_free));
        let own = *above.insert(own.unwrap_or(MAX_LANES));
        if own >= MAX_LANES {
            return vec![["● ".to_owned(), "  ".to_owned()]; after.len()];
        }
        lanes.resize(lanes.len().max(own + 1), None);
        let joins = |at: usize| at == own || lanes[at].is_some_and(|it| earlier.contains(&it));
        let left = (0..own).find(|at| joins(*at)).unwrap_or(own);
        let right = (own..lanes.len()).rfind(|at| joins(*at)).unwrap_or(own);
        let mut row = String::new();
        for (at, lane) in lanes.iter().enumerate() {
            let is_crossed = (left..right).contains(&at);
            let corners = match ends(lane) {
                true => ['└', '┴', '┘'],
                false => ['├', '┼', '┤'],
            };
            row.push(match lane {
                _ if at == own => '●',
                _ if joins(at) => corners[usize::from(at > left) + usize::from(at == right)],
                Some(_) => '│',
                None if is_crossed => '─',
                None => ' ',
            });
            row.push(if is_crossed { '─' } else { ' ' });
        }
        for lane in lanes.iter_mut().filter(|lane| ends(lane)) {
            *lane = None;
        }
        lanes[own] = last_user[child].and(Some(child));
        let below = lanes.iter().map(|lane| lane.map_or("  ", |_| "│ "));
        rows.push([row, below.collect()]);
    }
    let width = 2 * lanes.len() + 1;
    let pad = |row: [String; 2]| row.map(|text| format!("{text:width$}"));
    rows.into_iter().map(pad).collect()
}
