"""Builds the command line of a script: appends its flags, or puts them in place of `{lr}` and `{--augment}`."""

from __future__ import annotations

import difflib
import os
import re
from collections.abc import Mapping, Sequence

from .. import MesonError
from . import flow
from .options import word
from .placeholders import Computed, Placeholder, Text, source_of, text, user_line
from .templates import ProjectFile, literal

_SHELLS = ("sh", "bash", "dash", "ash", "ksh", "zsh")
_NAME = r"-{0,2}[A-Za-z_][\w.-]*"
# `${HOME}` belongs to the shell, and `{{lr}}` stands for the text `{lr}`.
_PLACEHOLDER = re.compile(rf"(?<!\$)(\{{\{{{_NAME}\}}\}}|\{{{_NAME}\}})", re.ASCII)
# A shell expands nothing in single quotes, as in `awk '{print $1}'`, unless double quotes are around them.
_UNEXPANDED = re.compile(r"""("(?:\\.|[^"\\])*")|\\.|'[^']*'""")
_ALL_ARGUMENTS = re.compile(r"\$\{?[@*]|\b(shift|getopts|eval)\b|\bfor\s+\w+\s*;?\s*do\b")
_TRUTHS = {"true": True, "True": True, "1": True, "false": False, "False": False, "0": False}
_IS_ON = '{0} == true || {0} == 1 || {0} == "true" || {0} == "True" || {0} == "1"'
# Writes a value of the run as Python writes a constant.
_AS_PYTHON = '{0} == true ? "True" : {0} == false ? "False" : {0} == null ? "None" : {0}'


def appended(words: Sequence[object], flags: Mapping[str, object], flag_format: str) -> list[object]:
    """Returns the command with the flags at its end. Refuses flags that the program would not get."""
    for number, name in enumerate(flags, 1):
        if has_placeholder(words, name):
            raise MesonError(
                f"cannot pass `{name}`{user_line()}: the command would get the text {{{name}}}; for its value, add "
                "--placeholders, or placeholders=True"
            )
        if _is_ignored(words, name, number * len(flag_format.split())):
            raise MesonError(
                f"cannot pass `{name}`{user_line()}: the shell ignores the flags behind its text; write {{{name}}} in "
                "that text, and add --placeholders, or placeholders=True"
            )
    argv = [it if isinstance(it, ProjectFile) else _joined(_parts("args", it)) for it in words]
    return argv + [_flag(form, name, value) for name, value in flags.items() for form in flag_format.split()]


def _is_ignored(words: Sequence[object], name: str, position: int) -> bool:
    """Returns whether a shell never reads the appended word at this position, from 1."""
    at = _shell_text(words)
    if not at:
        return False
    script = str(words[at])
    if re.search(rf"MESON_(ITEM_{re.escape(name.upper().replace('-', '_'))}|VALUES)\b", script):
        return False
    # The first word behind the text is `$0`, which `$@` leaves out.
    number, script = len(words) - at - 2 + position, _UNEXPANDED.sub(r"\1", script)
    return not (re.search(rf"\$\{{?{number}", script) or (number > 0 and _ALL_ARGUMENTS.search(script)))


def has_placeholder(words: Sequence[object], name: str) -> bool:
    return any(f"{{{name}}}" in _PLACEHOLDER.findall(it) for it in words if isinstance(it, str))


def placed(words: Sequence[object], flags: Mapping[str, object]) -> dict[str, object]:
    """Returns the fields of a `Script` in a definition: the command, and how the coordinator fills it."""
    argv: list[object] = []
    positions: dict[str, list[int]] = {"shell_words": [], "optional_words": []}
    shell, unused = _shell_text(words), dict(flags)
    for number, given in enumerate(words):
        if not isinstance(given, str):
            argv.append(given if isinstance(given, ProjectFile) else _joined(_parts("args", given)))
            continue
        pieces, is_shell = _PLACEHOLDER.split(given), bool(shell) and number == shell
        parts: list[object] = [pieces[0]]
        for found, rest in zip(pieces[1::2], pieces[2::2]):
            inner = found[1:-1]
            if inner.startswith("{"):
                parts += [inner, rest]
                continue
            name = _flag_named(inner, flags)
            unused.pop(name, None)
            if inner.startswith("-"):
                parts += [_switch(inner, flags[name], is_shell), rest]
            else:
                parts += [*(_as_value(it) if is_shell else it for it in _parts(name, flags[name])), rest]
        if pieces[1:] and is_shell:
            positions["shell_words"].append(len(argv))
        elif given.startswith("{-") and pieces[::2] == ["", ""]:
            positions["optional_words"].append(len(argv))
        argv.append(_joined(parts))
    for name in unused:
        raise MesonError(f"the command{user_line()} has no place for `{name}`; write {{{name}}} where it belongs")
    return {"argv": argv, **{name: found for name, found in positions.items() if found}}


def _shell_text(words: Sequence[object]) -> int:
    """Returns the position of the text in a command like `bash -ec TEXT`, or 0."""
    texts = [*map(str, words)]
    for start in (number for number, it in enumerate(texts) if os.path.basename(it) in _SHELLS):
        at, has_text = start + 1, False
        while at < len(texts) and texts[at].startswith(("-", "+")):
            has_text |= bool(re.fullmatch(r"-[a-zA-Z]*c[a-zA-Z]*", texts[at]))
            at += 2 if re.fullmatch(r"[-+][a-zA-Z]*[oO][a-zA-Z]*|--rcfile|--init-file", texts[at]) else 1
        if has_text and at < len(texts):
            return at
    return 0


def _flag_named(placeholder: str, flags: Mapping[str, object]) -> str:
    name = placeholder.lstrip("-")
    for spelling in (name, name.replace("-", "_")):
        if spelling in flags:
            return spelling
    similar = difflib.get_close_matches(name, [*flags], 1)
    known = f"did you mean {{{similar[0]}}}?" if similar else f"the values are: {', '.join(flags) or 'none'}."
    raise MesonError(
        f"cannot fill {{{placeholder}}}{user_line()}: there is no such value; {known} "
        f"For the text itself, write {{{{{placeholder}}}}}"
    )


def _switch(switch: str, value: object, is_shell: bool) -> object:
    value = flow.recording().separate(value)
    known = getattr(source_of(value), "values", ()) if isinstance(value, Placeholder) else [value]
    for it in known:
        if str(it) not in _TRUTHS:
            raise MesonError(f"cannot use {it!r} for the switch {{{switch}}}{user_line()}; write true or false")
    if not isinstance(value, Placeholder):
        return switch * _TRUTHS[str(value)]
    form = f'{_IS_ON} ? "{switch}" : ""'
    # A variable would be an empty argument. The switch has no character that means something to a shell.
    return Placeholder(Computed(f"raw({form})" if is_shell else form, str, [value]))


def _as_value(part: object) -> object:
    """Makes an expression of a text, so that a shell gets it in a variable."""
    return Placeholder(Computed("{0}", str, [part])) if isinstance(part, str) else part


def _flag(form: str, name: str, value: object) -> object:
    if not name or (name.startswith("-") and form.startswith("-")):
        raise MesonError(f"cannot use the flag {name!r}{user_line()}; write its name without the dashes")
    before, found, after = (part.replace("{name}", name) for part in form.partition("{value}"))
    return _joined(_parts(name, text(before, value, after) if found else before))


def _parts(name: str, value: object) -> list[object]:
    """Returns strings and placeholders."""
    return [
        Placeholder(Computed(_AS_PYTHON, str, [part]))
        if isinstance(part, Placeholder)
        else str(part if part is None or isinstance(part, bool) else word(name, part))
        for part in map(flow.recording().separate, value.parts if isinstance(value, Text) else [value])
    ]


def _joined(parts: Sequence[object]) -> Text:
    """Returns one argument of the program. No text in it is a template."""
    joined: list[object] = []
    for part in parts:
        follows_text = isinstance(part, str) and joined and isinstance(joined[-1], str)
        joined.append(f"{joined.pop()}{part}" if follows_text else part)
    # A dynamic workflow escapes all texts later.
    return Text([literal(it) if isinstance(it, str) and not flow.recording().is_dynamic else it for it in joined])
