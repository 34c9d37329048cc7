//! Reads the imports between Rust modules.
//!
//! Each module has one graph: that of its children. A child stands for all modules below it. A path counts as an import
//! of each module that it leads through, so a re-export hides nothing. A parent and its child may use each other's items.
//!
//! Comments, strings and `#[cfg(test)]` items do not count. Macros are not expanded, and calls of methods are not resolved.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::graph::Graph;
use crate::checks::Source;

/// The segments of a path like `a::b`.
type Path = Vec<String>;

#[derive(Default)]
struct Module {
    file: String,
    items: BTreeSet<String>,
    /// The names from `use`. One inside a function counts for the module, unless the module has the name too.
    imported: BTreeMap<String, Path>,
    /// The paths before `::*`.
    globs: Vec<Path>,
    /// All paths in the code, as written.
    paths: BTreeSet<Path>,
}

struct Crate<'a> {
    sources: &'a [Source],
    folder: &'a str,
    modules: BTreeMap<Path, Module>,
}

/// Returns the graphs of all crates by folder, or a message about a file that cannot be read.
pub(super) fn graphs(sources: &[Source]) -> Result<BTreeMap<String, Graph>, String> {
    let mut graphs = BTreeMap::new();
    for source in sources {
        if let Some((folder, "lib.rs" | "main.rs")) = source.path.rsplit_once('/')
            && folder.split('/').any(|part| part == "src")
        {
            let mut krate = Crate {
                sources,
                folder,
                modules: BTreeMap::new(),
            };
            krate.read(&[], &source.path, lex(source)?)?;
            krate.add_imports(&mut graphs);
        }
    }
    Ok(graphs)
}

impl Crate<'_> {
    /// Reads a module and all modules below it.
    fn read(&mut self, at: &[String], file: &str, code: TokenStream) -> Result<(), String> {
        let mut module = Module {
            file: file.to_owned(),
            ..Module::default()
        };
        let tokens = without_tests(code);
        let mut own = Vec::new();
        let mut rest = tokens.as_slice();
        while let [token, after @ ..] = rest {
            rest = after;
            if is_word(token, "mod")
                && let [name, body, after @ ..] = rest
            {
                let child = joined(at, name);
                match body {
                    TokenTree::Group(body) => self.read(&child, file, body.stream())?,
                    _ => self.read_file(&child)?,
                }
                rest = after;
            } else {
                own.push(token.clone());
            }
        }
        module.scan(&own, true);
        self.modules.insert(at.to_vec(), module);
        Ok(())
    }

    fn read_file(&mut self, at: &[String]) -> Result<(), String> {
        let stem = self.folder_of(at);
        let files = [format!("{stem}.rs"), format!("{stem}/mod.rs")];
        let source = self.sources.iter().find(|it| files.contains(&it.path));
        let source = source.ok_or(format!(
            "cannot find {stem}.rs; use `#[path]` only for tests"
        ))?;
        self.read(at, &source.path, lex(source)?)
    }

    fn folder_of(&self, module: &[String]) -> String {
        [&[self.folder.to_owned()], module].concat().join("/")
    }

    fn add_imports(&self, graphs: &mut BTreeMap<String, Graph>) {
        for (at, module) in &self.modules {
            for path in &module.paths {
                let mut passed = Vec::new();
                self.resolve(at, path, &mut passed, &mut Vec::new());
                for target in passed {
                    if let Some(depth) = at.iter().zip(&target).position(|(a, b)| a != b) {
                        let place = format!("{}: {}", module.file, path.join("::"));
                        let graph = graphs.entry(self.folder_of(&at[..depth])).or_default();
                        graph.add(&at[depth], &target[depth], place);
                    }
                }
            }
        }
    }

    /// Returns the full path of the module or item that `path` means in the module `from`; `None` if it is not of this crate.
    /// Adds the modules on the way to `passed`. `open` has the names that are being looked up, and ends endless recursion.
    fn resolve(
        &self,
        from: &[String],
        path: &[String],
        passed: &mut Vec<Path>,
        open: &mut Vec<Path>,
    ) -> Option<Path> {
        let mut at = from.to_vec();
        for name in path {
            match name.as_str() {
                "crate" => at.clear(),
                "super" => drop(at.pop()),
                "self" => {}
                _ => at = self.look_up(&at, name, passed, open)?,
            }
            if !self.modules.contains_key(&at) {
                passed.push(at.split_last()?.1.to_vec());
                break;
            }
            passed.push(at.clone());
        }
        Some(at)
    }

    fn look_up(
        &self,
        at: &[String],
        name: &str,
        passed: &mut Vec<Path>,
        open: &mut Vec<Path>,
    ) -> Option<Path> {
        let (module, full) = (self.modules.get(at)?, joined(at, name));
        if self.modules.contains_key(&full) || module.items.contains(name) {
            return Some(full);
        }
        if open.contains(&full) {
            return None;
        }
        open.push(full);
        let found = match module.imported.get(name) {
            Some(path) => self.resolve(at, path, passed, open),
            None => module.globs.iter().find_map(|glob| {
                let origin = self.resolve(at, glob, &mut Vec::new(), open)?;
                self.look_up(&origin, name, passed, open)
            }),
        };
        open.pop();
        found
    }
}

impl Module {
    /// Collects the paths in `tokens`. `is_top`: they are directly in the module, so their items belong to it.
    fn scan(&mut self, tokens: &[TokenTree], is_top: bool) {
        const ITEMS: [&str; 7] = ["const", "enum", "fn", "static", "struct", "trait", "type"];
        let mut rest = tokens;
        while let [token, after @ ..] = rest {
            rest = match (token, after) {
                (_, [next, ..]) if is_word(token, "use") && !is_sign(next, '<') => {
                    let length = after.iter().take_while(|it| !is_sign(it, ';')).count();
                    self.scan_use(&[], &after[..length], is_top);
                    &after[length..]
                }
                (_, [name, ..]) if is_top && ITEMS.iter().any(|it| is_word(token, it)) => {
                    self.items.insert(name.to_string());
                    after
                }
                // The arguments of a macro can be items.
                (_, [TokenTree::Group(group), after @ ..]) if is_sign(token, '!') => {
                    self.scan(&without_tests(group.stream()), is_top);
                    after
                }
                (TokenTree::Group(group), _) => {
                    self.scan(&without_tests(group.stream()), false);
                    after
                }
                (TokenTree::Ident(_), _) => {
                    let (path, after) = split_path(rest);
                    // A single word in lower case is a variable or a field, unless it is called.
                    let is_called = after
                        .first()
                        .is_some_and(|it| is_group(it, Delimiter::Parenthesis));
                    if path.len() > 1 || is_called || path[0].starts_with(char::is_uppercase) {
                        self.paths.insert(path);
                    }
                    after
                }
                (_, [TokenTree::Ident(_), TokenTree::Group(_), ..]) if is_sign(token, '.') => {
                    &after[1..]
                }
                _ => after,
            };
        }
    }

    /// Collects the paths of a tree like `a::{self, b as c, d::*}`.
    fn scan_use(&mut self, prefix: &[String], tree: &[TokenTree], is_top: bool) {
        let (path, rest) = split_path(tree);
        let mut path = [prefix, &path].concat();
        path.pop_if(|last| last == "self");
        match rest.last() {
            Some(TokenTree::Group(group)) => {
                let trees: Vec<TokenTree> = group.stream().into_iter().collect();
                for tree in trees
                    .split(|it| is_sign(it, ','))
                    .filter(|it| !it.is_empty())
                {
                    self.scan_use(&path, tree, is_top);
                }
                return;
            }
            Some(TokenTree::Punct(_)) => self.globs.push(path.clone()),
            alias => {
                let name = alias.map(ToString::to_string).or(path.last().cloned());
                if let Some(name) = name
                    && (is_top || !self.imported.contains_key(&name))
                {
                    self.imported.insert(name, path.clone());
                }
            }
        }
        self.paths.insert(path);
    }
}

fn lex(source: &Source) -> Result<TokenStream, String> {
    let tokens = source.text.parse();
    tokens.map_err(|error| format!("cannot read {} as Rust: {error}", source.path))
}

/// Leaves out each item, statement or field after `#[cfg(test)]`.
fn without_tests(code: TokenStream) -> Vec<TokenTree> {
    let mut tokens = code.into_iter();
    let mut kept = Vec::new();
    while let Some(token) = tokens.next() {
        if is_group(&token, Delimiter::Bracket)
            && token.to_string().replace(' ', "") == "[cfg(test)]"
        {
            // A comma ends a field, but not an item with generics.
            let mut is_item = false;
            tokens.find(|it| {
                is_item |= ["fn", "impl", "struct", "type"]
                    .iter()
                    .any(|word| is_word(it, word));
                is_sign(it, ';') || is_group(it, Delimiter::Brace) || (is_sign(it, ',') && !is_item)
            });
        } else {
            kept.push(token);
        }
    }
    kept
}

/// Returns the path at the start of `tokens`, and the tokens after it.
fn split_path(mut tokens: &[TokenTree]) -> (Path, &[TokenTree]) {
    let mut path = Vec::new();
    while let [TokenTree::Ident(name), rest @ ..] = tokens {
        path.push(name.to_string());
        match rest {
            [a, b, rest @ ..] if is_sign(a, ':') && is_sign(b, ':') => tokens = rest,
            _ => return (path, rest),
        }
    }
    (path, tokens)
}

fn joined(path: &[String], name: impl ToString) -> Path {
    [path, &[name.to_string()]].concat()
}

fn is_word(token: &TokenTree, word: &str) -> bool {
    matches!(token, TokenTree::Ident(it) if it == word)
}

fn is_sign(token: &TokenTree, sign: char) -> bool {
    matches!(token, TokenTree::Punct(it) if it.as_char() == sign)
}

fn is_group(token: &TokenTree, delimiter: Delimiter) -> bool {
    matches!(token, TokenTree::Group(it) if it.delimiter() == delimiter)
}
