"""Dynamic workflows that lose their process, wait for resources, or are retried and cancelled."""

import pytest
from dynamic import load, noted, retry, until

import meson
from meson._client.client import ApiError


@pytest.fixture(autouse=True)
def _url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def failure(run):
    with pytest.raises(meson.RunFailed) as raised:
        run.wait(120, show=False)
    return str(raised.value)


def test_new_process_adopts_a_running_call(tmp_path):
    text = """
        @step
        def slow():
            note("slow")
            await_file("again")
            return 1

        @workflow(dynamic=True)
        def flow():
            future = slow.start()
            await_file("log")
            if is_first("kill"):
                os.kill(os.getpid(), 9)
            is_first("again")
            return future.result()
    """
    assert (load(tmp_path, text).submit().result, noted(tmp_path)) == (1, ["slow"])


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("same(os.urandom(8))", '"same(os.urandom(8))" with other arguments'),
        ("first and same(1)", "returned before the call"),
    ],
)
def test_other_calls_after_a_loss_fail_the_run(tmp_path, body, message):
    text = f"""
        @workflow(dynamic=True)
        def flow():
            first = is_first("kill")
            try:
                {body}
            except BaseException:
                same("caught")
            if first:
                os.kill(os.getpid(), 9)
    """
    error = failure(load(tmp_path, text).submit())
    assert message in error and "into a step" in error and len(noted(tmp_path)) == 1


def test_function_makes_room_for_its_step(tmp_path):
    text = """
        @workflow(dynamic=True, resources={"mem": "3g"})
        def flow():
            try:
                return same.with_options(resources={"mem": "3g"})("large")
            finally:
                note("finally")
    """
    assert (load(tmp_path, text).submit().result, noted(tmp_path)) == ("large", ["large", "finally"])


def test_retry_repeats_failures_and_what_was_released(tmp_path):
    text = """
        @step(retries=0)
        def train(data, lease):
            saved = meson.checkpoint_dir() / "epoch"
            note("resume" if saved.exists() else "train")
            saved.touch()
            meson.checkpoint()
            assert not is_first("fail")

        @step
        def release(lease):
            note("release")

        @workflow(dynamic=True)
        def flow():
            data, lease = same("data"), same("lease")
            try:
                train(data, lease)
                return same("report")
            finally:
                release(lease)
    """
    run = load(tmp_path, text).submit()
    assert "AssertionError" in failure(run)
    assert retry(run).result == retry(run, **{"from": "train"}).result == "report"
    expected = "data lease train release  lease resume report release  lease train report release"
    assert noted(tmp_path) == expected.split()


@pytest.mark.parametrize(("wait", "force"), [("hang()", False), ("hang.__wrapped__()", False), ("hang()", True)])
def test_cancel_runs_finally_unless_forced(tmp_path, wait, force):
    text = f"""
        @step
        def hang():
            is_first("hangs")
            await_file("end")

        @workflow(dynamic=True)
        def flow():
            same("start")
            try:
                {wait}
                return same("done")
            except Exception:
                same("caught")
            finally:
                same("release")
    """
    run = load(tmp_path, text).submit()
    until((tmp_path / "hangs").exists)
    run.cancel(force=force)
    assert "cancelled" in failure(run)
    before = ["start"] if force else ["start", "release"]
    assert noted(tmp_path) == before
    (tmp_path / "end").touch()
    # No call has returned the argument of the cleanup, so it may have undone the first call.
    if not force:
        with pytest.raises(ApiError, match="may have undone its work"):
            retry(run)
    again, answer = ([], {}) if force else (["start"], {"from": "same"})
    assert (retry(run, **answer).result, noted(tmp_path)) == ("done", [*before, *again, "done", "release"])


def test_approval_returns_the_decision(tmp_path, project):
    text = """
        @workflow(dynamic=True)
        def flow():
            return [meson.approval(f"Publish {same(n)}?", choices=["yes", "later"]).choice for n in (7, 8)]
    """
    run = load(tmp_path, text).submit()
    until(lambda: "Publish 7?" in project.start("mesonctl", "approvals").stdout)
    project.run("mesonctl", "approve", run.id, "approval", "--choice", "later")
    until(lambda: "Publish 8?" in project.start("mesonctl", "approvals").stdout)
    assert "Publish 8?" in project.error("mesonctl", "approve", run.id, "approval", "--choice", "later")
    project.run("mesonctl", "approve", run.id, "approval", "--iteration", "1", "--choice", "yes")
    assert run.result == ["later", "yes"]


def test_call_cannot_use_another_owner(tmp_path):
    text = """
        @workflow(dynamic=True)
        def flow():
            same.with_options(owner="others")(1)
    """
    assert "has another owner than the run" in failure(load(tmp_path, text).submit())


def test_exception_does_not_show_a_secret(tmp_path, project):
    text = """
        @step(env={"KEY": meson.secret("dynamic-key")}, retries=0)
        def leak():
            raise KeyError(os.environ["KEY"])

        @workflow(dynamic=True)
        def flow():
            try:
                leak()
            except KeyError as error:
                return error.args[0]
    """
    meson._client.client.Client().put("/v1/secrets/dynamic-key", {"value": "open-sesame-123"})
    assert load(tmp_path, text).submit().result == "the message contains a secret"


def test_exception_loses_only_the_parts_of_a_secret(tmp_path, project):
    text = """
        @step(env={"URL": meson.secret("dynamic-address")}, retries=0)
        def leak():
            password = os.environ["URL"].split(":")[2].partition("@")[0]
            raise ConnectionError(111, f"refused {password}")

        @workflow(dynamic=True)
        def flow():
            try:
                leak()
            except ConnectionError as error:
                return [error.errno, str(error), repr([error.args, error.strerror])]
    """
    meson._client.client.Client().put("/v1/secrets/dynamic-address", {"value": "mysql://ml:Walnüt83@db/shop"})
    code, message, rest = load(tmp_path, text).submit().result
    assert (code, message) == (111, "[Errno 111] refused ***")
    assert "Waln" not in rest


def test_retry_renews_only_the_lease_of_a_caught_failure(tmp_path):
    text = """
        @step(retries=0)
        def use(lease):
            assert lease == "b" or not is_first(lease)

        @step
        def release(lease):
            note("-" + lease)

        @workflow(dynamic=True)
        def flow():
            for lease in map(same, "ab"):
                try:
                    use(lease)
                except AssertionError:
                    pass
                finally:
                    release(lease)
            use("last")
    """
    run = load(tmp_path, text).submit()
    assert "AssertionError" in failure(run)
    assert (retry(run).result, " ".join(noted(tmp_path))) == (None, "a -a b -b a -a")


def test_functions_that_fill_the_pool_all_end(tmp_path):
    """`crowd` in benches/peers/dynamic.py does this with 100 runs."""
    flow = load(tmp_path, '@workflow(dynamic=True, resources={"mem": "2g"})\ndef flow(n: int): return same(n)')
    runs = [flow.submit(n=n) for n in range(4)]
    assert [run.result for run in runs] == [0, 1, 2, 3]
