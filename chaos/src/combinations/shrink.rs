//! Makes a game with a fault smaller.

use super::game::{Game, Id, Kind, Node, Process};

/// Returns a game from which no single part can be removed without losing the fault.
pub async fn shrink(mut game: Game, mut has_fault: impl AsyncFnMut(&Game) -> bool) -> Game {
    let (mut next, mut has_shrunk) = (0, false);
    loop {
        match smaller(&game).into_iter().nth(next) {
            Some(candidate) if has_fault(&candidate).await => {
                (game, has_shrunk) = (candidate, true)
            }
            Some(_) => next += 1,
            None if has_shrunk => (next, has_shrunk) = (0, false),
            None => return game,
        }
    }
}

fn smaller(game: &Game) -> Vec<Game> {
    let count = game.moves.len();
    let cuts = (count > 3)
        .then_some(count / 2..count)
        .into_iter()
        .chain((0..count).rev().map(|it| it..it + 1));
    let shorter = cuts.map(|cut| {
        let mut game = game.clone();
        game.moves.drain(cut);
        game
    });
    let flows = simpler(&game.flow).into_iter().filter_map(|mut flow| {
        let left = Vec::from_iter(flow.all().iter().map(|it| it.id));
        keep_uses(&mut flow, &left).then(|| Game {
            flow,
            moves: game.moves.clone(),
        })
    });
    flows.chain(shorter).collect()
}

/// Returns the node with one change each: without a part, without a wrapper, or with a plain step.
fn simpler(node: &Node) -> Vec<Node> {
    let mut all = Vec::new();
    let mut add = |change: &dyn Fn(&mut Node)| {
        let mut copy = node.clone();
        change(&mut copy);
        all.push(copy);
    };
    let count = node.children.len();
    let removable = match node.kind {
        Kind::Sequence | Kind::Parallel if count > 1 => count,
        Kind::Guarded if count > 2 => count - 1,
        Kind::Each(_) | Kind::Repeat | Kind::Call => count - 1,
        _ => 0,
    };
    (0..removable).for_each(|at| add(&|it| drop(it.children.remove(at))));
    if let Kind::Process(
        Process::Flaky | Process::Cached | Process::Training | Process::Gang | Process::Limited,
    ) = node.kind
    {
        add(&|it| it.kind = Kind::Process(Process::Plain));
    }
    for (at, child) in node.children.iter().enumerate() {
        let inner = child
            .children
            .iter()
            .filter(|it| it.kind != Kind::Process(Process::Cleanup));
        for other in inner.cloned().chain(simpler(child)) {
            add(&|it| it.children[at] = other.clone());
        }
    }
    all
}

/// Removes the uses of nodes that are gone. Returns false if a node cannot do without them.
fn keep_uses(node: &mut Node, left: &[Id]) -> bool {
    let is_whole = node.uses.iter().all(|it| left.contains(it));
    node.uses.retain(|it| left.contains(it));
    let is_optional = matches!(node.kind, Kind::Process(_) | Kind::Call)
        && node.kind != Kind::Process(Process::Function);
    (is_whole || is_optional) && node.children.iter_mut().all(|it| keep_uses(it, left))
}
