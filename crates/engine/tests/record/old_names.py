"""Records registered workflows and unfinished runs with the names that the next release deletes."""

from kinds import deploy
from release import Release, wait_until


def store_old_names(release: Release) -> None:
    (release.folder / "old/ending.star").rename(release.folder / "old/ending.py")
    for target, name in [
        ("arguments.star", "old_arguments"),
        ("ending.py", "old_ending"),
        ("modules.py:old_modules", "old_modules"),
        ("modules.py:old_dynamic", "old_dynamic"),
        ("pickled.py", "old_pickles"),
        ("editable.py", "editable"),
        ("editable.star", "editable_language"),
    ]:
        deploy(release, "old", target, name)
    release.wait_for_run(release.run("editable", "editable"), "succeeded")
    for name, step in [
        ("old_arguments", "pair"),
        ("old_ending", "last"),
        ("old_modules", "in_function"),
        ("old_pickles", "read"),
    ]:
        run = release.run(name, name, "--pause-before", step)
        release.wait_for_run(run, "paused")
    dynamic = release.run("old_dynamic", "old_dynamic")
    wait_until("an approval", lambda: dynamic in release.mesonctl("approvals"))
    release.wait_for_step(dynamic, "workflow", "waiting")
