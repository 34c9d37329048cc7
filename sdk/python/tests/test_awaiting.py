"""Timers, races and cancellations of dynamic workflows, with lost processes, retries and bad input."""

import asyncio
from contextlib import nullcontext

import pytest
from dynamic import load, noted, retry, until

import meson

_HEAD = """
        import asyncio

        @step(retries=0)
        async def slow(name, seconds=500):
            try:
                is_first(name)
                await asyncio.sleep(seconds)
                return name
            finally:
                note(name)

        @step(retries=0)
        async def started(name):
            while not os.path.exists(FOLDER + "/" + name):
                await asyncio.sleep(0.02)

        def lose_process():
            if os.environ.get("MESON_ATTEMPT") == "1":
                os.kill(os.getpid(), 9)
"""


@pytest.fixture
def flow(cluster, monkeypatch, tmp_path):
    monkeypatch.setenv("MESON_URL", cluster.url)
    return lambda text: load(tmp_path, _HEAD + text)


both = pytest.mark.parametrize("how", ["local", "submit"])


def function_of(run):
    return run._view()["steps"][0]


@both
def test_cancelled_task_waits_for_the_end_of_its_step(flow, how, tmp_path):
    text = """
        @workflow(dynamic=True)
        async def flow():
            task = asyncio.create_task(slow("stopped"))
            await started("stopped")
            task.cancel()
            await asyncio.wait([task])
            lose_process()
            return same("after"), task.cancelled()
    """
    assert (getattr(flow(text), how)().result, noted(tmp_path)) == (("after", True), ["stopped", "after"])


def test_long_sleep_has_no_process_and_cleans_up_after_a_cancel(flow, tmp_path, project):
    text = """
        async def hold(name):
            try:
                await asyncio.sleep(86_400)
            finally:
                await slow(name, 0)

        @workflow(dynamic=True)
        async def flow():
            try:
                await asyncio.gather(hold("a"), hold("b"))
            finally:
                same("main")
    """
    run = flow(text).submit()
    until(lambda: "frees its resources" in run.logs() and function_of(run)["state"] == "waiting")
    assert "runs again at" in " ".join(project.start("mesonctl", "explain", run.id).stdout.split())
    run.cancel()
    with pytest.raises(meson.RunFailed, match="cancelled"):
        run.wait(show=False)
    assert sorted(noted(tmp_path)) == ["a", "b", "main"]


def test_sleep_until_a_time_survives_a_suspension(flow, tmp_path):
    text = """
        @step
        def now():
            return time.time()

        @workflow(dynamic=True)
        async def flow():
            from meson._dynamic import exchange
            exchange._IDLE = -3600 if os.environ["MESON_ATTEMPT"] == "1" else 30
            end = now() + 3
            await asyncio.sleep(end - time.time())
            return await asyncio.wait_for(now.start(), 400) >= end - 0.05
    """
    assert flow(text).submit().result is True


def test_plain_function_cancels_the_losers_of_a_race(flow, tmp_path):
    text = """
        @workflow
        def child():
            slow("child")

        @workflow(dynamic=True)
        def flow():
            first = slow.start("first")
            losers = [same.start(first), meson.start(slow.map, ["item"]), child.start(), first]
            winner = next(meson.as_completed([*losers, meson.start(started.map, ["first", "item", "child"])]))
            try:
                next(meson.as_completed(losers, timeout=0.1))
            except TimeoutError:
                for loser in losers:
                    loser.cancel()
            lose_process()
            try:
                first.result()
            except Exception as error:
                return winner.result(), type(error).__name__
    """
    assert flow(text).submit().result == ([None] * 3, "CancelledError")
    assert sorted(noted(tmp_path)) == ["child", "first", "item"]


def test_retry_gets_kept_results_in_their_first_order(flow):
    text = """
        @workflow(dynamic=True)
        async def flow():
            order = []
            for call in asyncio.as_completed([started("go"), slow("fast", 0)]):
                order.append(await call)
                is_first("go")
            assert not is_first("fail")
            return order
    """
    run = flow(text).submit()
    with pytest.raises(meson.RunFailed, match="AssertionError"):
        run.wait(show=False)
    assert retry(run).result == ["fast", None]


@both
@pytest.mark.parametrize("line", ["slow('a', 0)", "kept = [slow('a', 0)]", "asyncio.create_task(slow('a', 0.1))"])
def test_call_without_await_fails_the_run(flow, how, line):
    text = f"""
        @workflow(dynamic=True)
        async def flow():
            {line}
    """
    with pytest.raises(meson.MesonError, match=r"slow\(\) in dynamic_.* is never awaited"):
        assert getattr(flow(text), how)().result


@pytest.mark.parametrize("call", ["slow('a', 0)", "asyncio.wait_for(slow('a', 0), 400)"])
def test_other_loop_is_refused_if_a_call_blocks_a_timeout(flow, call):
    text = f"""
        async def main():
            return await {call}

        @workflow(dynamic=True)
        def flow():
            return asyncio.SelectorEventLoop().run_until_complete(main())
    """
    with pytest.raises(meson.RunFailed, match="start the loop with asyncio.run") if "400" in call else nullcontext():
        assert flow(text).submit().result == "a"


def test_network_and_threads_in_the_function_work_with_a_warning(flow):
    text = """
        @workflow(dynamic=True)
        async def flow():
            server = await asyncio.start_server(lambda _, writer: writer.write(b"hi\\n"), "127.0.0.1", 0)
            reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
            line = await asyncio.wait_for(reader.readline(), 400)
            got = await slow(await asyncio.to_thread(line.decode().strip), 0)
            lose_process()
            return got
    """
    with pytest.warns(UserWarning, match="waits for the network.*start_server"):
        assert flow(text).submit().result == "hi"


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("await asyncio.gather(slow('a', 0), asyncio.Queue().get())", r"deadlock, and wait in dynamic_\d+.py:\d+"),
        (
            "timeline.MAX_MOMENTS = 500\n            while True: await asyncio.sleep(0.001)",
            "limit of 500 results, timers",
        ),
        ("next(concurrent.futures.as_completed([same.start(1)]))", "use meson.as_completed"),
    ],
)
def test_function_that_cannot_end_gets_a_clear_error(flow, body, message):
    text = f"""
        import concurrent.futures

        @workflow(dynamic=True)
        async def flow():
            from meson._dynamic import timeline
            {body}
    """
    with pytest.raises(meson.RunFailed, match=message):
        flow(text).submit().wait(show=False)


def test_more_async_steps_than_cores_wait_together(flow):
    text = """
        @step
        async def meet(number):
            is_first(str(number))
            await asyncio.gather(*(started(str(it)) for it in range(12)))
            return number

        @workflow(dynamic=True)
        async def flow():
            if exchange := getattr(meson._runtime.context.caller(), "_exchange", None):
                exchange.window = 6
            return await asyncio.gather(*map(meet, range(12)))
    """
    assert flow(text).submit().result == flow(text).local().result == [*range(12)]


@both
def test_calls_in_one_process_share_their_loop(flow, how):
    text = """
        LOOPS = []

        @step(warm=True, retries=0)
        async def has_first_loop(_):
            LOOPS.append(asyncio.get_running_loop())
            return len(LOOPS), LOOPS[0] is LOOPS[-1]

        @workflow
        def flow():
            return has_first_loop.map(range(4), max_parallel=1)
    """
    counts, are_first = zip(*getattr(flow(text), how)().result)
    assert max(counts) > 1 and all(are_first)


@pytest.mark.parametrize("function", ["async def flow(): return await", "def flow(): return"])
def test_local_works_in_the_loop_of_a_notebook(flow, function):
    async def cell():
        return flow(f"\n        @workflow(dynamic=True)\n        {function} slow('a', 0)").local().result

    assert asyncio.run(cell()) == "a"


def test_replay_accepts_another_pickle_of_an_object(flow):
    text = """
        class Cached:
            def __init__(self):
                self._process = os.getpid()

        @workflow(dynamic=True)
        def flow():
            name = type(same(Cached())).__name__
            lose_process()
            return name
    """
    assert flow(text).submit().result == "Cached"


def test_plain_result_needs_no_task(flow):
    text = """
        from typing import Optional

        @workflow
        def flow(a: Optional[bool] = True, b: Optional[int] = 1):
            return {"b": b, "a": a}
    """
    run = flow(text).submit(a="false", b="3")
    assert [*run.result.items()] == [("b", 3), ("a", False)]
    assert not any("launch" in it["kind"] for it in run._client.get(f"/v1/runs/{run.id}/events"))
    assert run.logs() == ""


@both
def test_futures_work_with_wait_and_gather(flow, how, tmp_path):
    text = """
        @step(retries=0)
        def fail():
            raise KeyError("outer") from ValueError("inner")

        @workflow(dynamic=True)
        async def flow():
            done, _ = await asyncio.wait([same.start(1)], return_when=asyncio.FIRST_EXCEPTION)
            try:
                await asyncio.gather(fail.start(), fail.start(), slow.start("left", 0.5))
            except KeyError as error:
                return done.pop().result(), repr(error.__cause__)
    """
    run = getattr(flow(text), how)()
    assert (run.result, run["slow"].result) == ((1, "ValueError('inner')"), ["left"])


def test_approval_times_out_also_in_later_runs(flow):
    text = """
        @workflow(dynamic=True)
        async def flow():
            task = asyncio.create_task(meson.approval("Publish?"))
            await asyncio.wait([task], timeout=0.1)
            task.cancel()
            await asyncio.wait([task])
            assert not is_first("fail")
            return task.cancelled()
    """
    workflow = flow(text)
    run = workflow.submit()
    with pytest.raises(meson.RunFailed, match="AssertionError"):
        run.wait(show=False)
    for again in workflow.with_options(from_run=run).submit, lambda: retry(run):
        assert again().result is True


@both
def test_step_that_raises_cancelled_error_has_failed(flow, how):
    text = """
        from concurrent.futures import CancelledError

        @step(retries=0)
        def fail():
            raise CancelledError

        @workflow(dynamic=True)
        def flow():
            fail.start()
    """
    with pytest.raises(meson.MesonError, match="never read"):
        print(getattr(flow(text), how)().result)


def test_future_and_integer_are_different_keys(flow):
    assert (
        flow("\n        @workflow(dynamic=True)\n        def flow(): return len({0, same.start(1)})").local().result
        == 2
    )


_FAILING = """
        @step(retries=0)
        async def fail_once(*names):
            for name in names:
                await started(name)
            assert not is_first("fail")

        @step(retries=0)
        async def late():
            is_first("late")
            await started("go")
            note("late")

        async def nested():
            await asyncio.wait_for(slow("cancelled"), 400)
"""


@pytest.mark.parametrize("head", ["async def flow(): return await main()", "def flow(): return asyncio.run(main())"])
def test_failed_gather_keeps_the_results_of_other_steps(flow, head, tmp_path):
    text = f"""
        async def guarded():
            try:
                await late()
            finally:
                note("finally")

        async def failing(task):
            async with asyncio.Semaphore():
                (error,) = await asyncio.gather(fail_once("late", "cancelled"), return_exceptions=True)
                task.cancel()
                if error:
                    raise error

        async def main():
            return await asyncio.gather(guarded(), failing(asyncio.create_task(nested())))

        @workflow(dynamic=True)
        {head}
    """
    run = flow(_FAILING + text).submit()
    until(lambda: noted(tmp_path) and "300 seconds to finish" in run.logs())
    assert noted(tmp_path) == ["cancelled"]
    (tmp_path / "go").touch()
    with pytest.raises(meson.RunFailed, match="AssertionError"), pytest.warns(UserWarning, match="to finish"):
        run.wait(show=False)
    assert noted(tmp_path) == ["cancelled", "late", "finally"]
    with pytest.warns(UserWarning, match="to finish"):
        assert retry(run).result == [None, None]
    assert noted(tmp_path).count("late") == 1


def test_time_after_a_failed_gather_ends_despite_a_replay(flow, tmp_path):
    text = """
        @workflow(dynamic=True)
        async def flow():
            from meson._dynamic import remote
            is_replay = os.environ["MESON_ATTEMPT"] != "1"
            remote._FINISH_WITHIN = 400 if is_replay else 1
            if not is_replay:
                remote.Remote.warn = lambda *_: lose_process()
            await asyncio.gather(slow("stopped"), fail_once("stopped"))
    """
    with pytest.raises(meson.RunFailed, match="AssertionError"), pytest.warns(UserWarning, match="to finish"):
        flow(_FAILING + text).submit().wait(200, show=False)
    assert noted(tmp_path) == ["stopped"]


@pytest.mark.parametrize(
    "block",
    [
        "try: {0}\n            finally: note('cleanup')",
        "with contextlib.ExitStack() as it: it.callback(note, 'cleanup'); {0}",
    ],
)
def test_no_step_runs_on_after_a_cleanup(flow, block, tmp_path):
    text = f"""
        import contextlib

        @workflow(dynamic=True)
        async def flow():
            {block.format('await asyncio.gather(slow("stopped"), fail_once("stopped"))')}
    """
    with pytest.raises(meson.RunFailed, match="AssertionError"):
        flow(_FAILING + text).submit().wait(200, show=False)
    assert noted(tmp_path) == ["cleanup", "stopped"]


def test_caught_failure_of_gather_stops_its_other_steps(flow, tmp_path):
    text = """
        async def main():
            await asyncio.gather(slow("stopped"), fail_once("stopped"))

        @workflow(dynamic=True)
        def flow():
            try:
                asyncio.run(main())
            except AssertionError:
                same("caught")
    """
    flow(_FAILING + text).submit().wait(200, show=False)
    assert noted(tmp_path) == ["stopped", "caught"]
