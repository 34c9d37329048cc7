//! Accepts the names that arguments had in earlier releases.

use starlark::collections::SmallMap;
use starlark::eval::Evaluator;
use starlark::values::Value;

use super::site;
use crate::fault::{Fault, Focus};
use crate::session::context;
use crate::signatures::RENAMED;

/// Returns the arguments of a call with their present names, and remembers each old name for a warning.
/// `known` has the present names of the function's arguments.
pub(super) fn with_new_names<'v>(
    mut named: SmallMap<String, Value<'v>>,
    known: &[&str],
    eval: &Evaluator<'v, '_, '_>,
) -> Result<SmallMap<String, Value<'v>>, Fault> {
    for (old, new) in RENAMED.into_iter().filter(|(_, new)| known.contains(new)) {
        let Some(value) = named.shift_remove(old).filter(|value| !value.is_none()) else {
            continue;
        };
        let other = named.insert(new.to_owned(), value);
        if other.is_some_and(|other| !other.is_none()) {
            return Err(Fault::new(
                "arguments",
                format!("cannot use both `{old}` and `{new}`: they are two names of one argument"),
            )
            .help(format!("remove `{old}`, which is the old name"))
            .on(Focus::Keyword(old.to_owned())));
        }
        let session = context(eval)?.session;
        session.renamed.borrow_mut().push((site(eval), old, new));
    }
    Ok(named)
}
