"""Probes for the commands of `mesonctl`. A line runs in a shell, and `{name}` stands for `world[name]`."""

import re
import subprocess
from functools import partial

from probe import ONE, WHOLE, Probe, check_coverage
from world import MESONCTL, World

READS = {
    ONE: """
        runs --limit 5; runs --limit 5 --state failed; runs --workflow {single}
        runs --workflow {many} --limit 5 --metrics
        status {one}; status {short}; status last; status little@best; history {one}; explain {one}; cost {one}
        logs {one}; logs {loop} fit --iteration {iteration}; logs {big} | head -1; logs {one} --follow
        metrics {one}; compare {one} {other}; compare {other}; profile {single}; check tiny/one.star
        run --from {one} --dry-run; retry {one} --from fit --dry-run; explain {loop} fit --iteration {iteration}
        workflow show {single}; workflow show {many}; workflow versions {single}; workflow diff {many}
        schedule next {many}; days nightly --from {first_day} --to {first_day}
        alias history {name}@best; artifacts list {name}; artifacts show little@best
        artifacts fetch {name} first --to {new}; fetch {little} --to {new}
        artifacts fetch big@best --file 0.bin --to {new}; artifacts fetch little@best --code --to {new}
        pool list; cluster status; cluster shape; completions bash; context list
    """,
    WHOLE: """
        runs --limit 1000000; runs --where 'params.x < 0'; runs --workflow {many} --lowest loss
        status {loop}; status {wide}; status {dynamic}; status {heavy}; status {loop} --verbose
        history {loop}; history {wide}; explain {loop}; explain {crashed}; cost {loop}; profile {many}; profile {loop}
        logs {loop}; logs {wide}; logs {big}; logs {big} --search trained; logs {loop} --errors
        metrics {big}; metrics {loop}; compare {big} {big2}; compare {heavy} {one}; check project/wide.star
        retry {loop} --from fit --dry-run; run --from {wide} --dry-run
        fetch {big} --to {new}; checkpoint {crashed} train --to {new}
        workflows; workflow versions {many}; schedule list; days nightly --from {first_day} --to {last_day}
        backfill nightly --from {first_day} --to {last_day} --repeat all --dry-run
        approvals; alias list; artifacts list; artifacts show big@best; artifacts fetch big@best --to {new}
        limit list; owner list; token list; secret list; store usage; backup {new}; cluster verify
    """,
}
CHANGES = {
    ONE: """
        run small --wait; run --from {one} --wait; run tiny/one.star --wait; step tiny/one.star s0; deploy tiny/one.star
        cancel {waiting}; pause {waiting}; resume {paused}; approve {waiting} gate; reject {waiting} gate
        skip {failed} fit; retry {finished} --from fit --wait; delete {finished} --yes; signal {word}; stacks {sleeping}
        logs {sleeping} --follow | (read -r && mesonctl cancel {sleeping} && cat)
        schedule pause {named}; schedule resume {named}; workflow delete {named}
        alias set {new}@best {one}; alias back {named}@best; alias delete {named}@best
        artifacts put {new} first tiny; artifacts delete {named} first; limit set {new} 1; limit remove {named}
        owner set {new} --closed true; token create --role viewer; token revoke {named}
        secret set {new} <<< password; secret remove {named}; pool release {pool}
        context add {new} && mesonctl context use {new} && mesonctl context remove {new}
        certs init {new} --cluster test --nodes 1 && mesonctl certs issue {new} --node 1 && mesonctl certs show {new}
        (cd tiny && mesonctl run -- echo hello)
    """,
    WHOLE: """
        logs {noisy}; delete {finished_loop} --yes; artifacts put {new} first {folder}; deploy project/wide.star
        run project/wide.star --wait; (cd {folder} && mesonctl run --copy -- echo hello); run --from {wide} --wait
        days nightly --from {first_day} --to {last_day} --stale; store free --yes
        cancel --where 'params.x < 0' --yes; delete --where 'params.x < 0' --yes
    """,
}
LEFT_OUT = {
    "needs several coordinators": [
        f"cluster {it}" for it in ("prepare", "apply", "cancel", "transfer", "upgrade", "drain", "join", "remove")
    ],
    "starts or stops a cluster, or its tasks": ["chaos", "local start", "local stop", "pool reset"],
    "needs a provider of OpenID Connect": ["login"],
}


def _commands(*words: str) -> list[str]:
    text = subprocess.run([MESONCTL, *words, "--help"], check=True, capture_output=True, text=True).stdout
    sections = [it for it in text.split("\n\n") if not re.match("Usage|Arguments|Options|Examples", it.strip())]
    names = [it for section in sections for it in re.findall(r"^  ([a-z-]+)  ", section, re.M) if it != "help"]
    return [it for name in names for it in _commands(*words, name)] or [" ".join(words)]


def _prepare(line: str, world: World) -> partial[None]:
    return partial(world.shell, line.format_map(world))


def _backfill(world: World) -> partial[None]:
    return partial(world.backfill, world["named"], world["batch"], 1)


def probes() -> list[Probe]:
    known = _commands()
    found = [Probe("`mesonctl backfill` of empty days, until their end", ["backfill"], WHOLE, _backfill, True)]
    for table in (READS, CHANGES):
        for limit, lines in table.items():
            for line in re.split(r"[;\n]\s*", lines.strip()):
                line = line if line.startswith("(") else f"mesonctl {line}"
                covers = [it for it in known if f"mesonctl {it} " in f"{line} "]
                found.append(Probe(f"`{line}`", covers, limit, partial(_prepare, line), table is CHANGES))
    check_coverage("commands", known, found, LEFT_OUT)
    return found
