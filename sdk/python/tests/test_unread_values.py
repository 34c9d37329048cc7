"""An attempt gets no copy of what it does not read, and can still read all of it."""


def test_parameters_stay_readable_in_each_way(project):
    code = r"""
        import json, os, meson

        @meson.step(warm=True)
        def read(number, rate):
            meson.params["numbers"].clear()
            with open(os.environ["MESON_VALUES"]) as file:
                assert json.loads(file.readline())["params"] == dict(meson.params)
            assert os.environ["MESON_PARAM_TEXT"] == meson.params["text"] == "a\t}}"
            return json.loads(os.environ["MESON_PARAM_NUMBERS"])[number] + meson.params["numbers"][number] + rate

        @meson.workflow
        def flow(numbers: list, text: str, config: dict):
            return read.partial(rate=config["fit"]["rate"]).map([0, 1], max_parallel=1)

        if __name__ == "__main__":
            config = {"other": 1, "fit": {"size": 2, "rate": 0.5}}
            print([flow.submit(numbers=[*range(it, 900)], text="a\t}}", config=config).result for it in (1, 2)])
    """
    project.write({"flow.py": code})
    assert project.run("python", "flow.py") == "[[2.5, 4.5], [4.5, 6.5]]"


def test_unread_files_and_items_are_not_copied(project):
    code = """
        import os, meson
        from pathlib import Path

        @meson.step
        def divide(data: Path):
            assert not data.parent.is_symlink()
            return [data.read_text()[:50_000]] * 3

        @meson.step
        def copied(text):
            walked = os.walk(os.environ["MESON_SANDBOX"])
            return [it for at, _, files in walked for it in files if Path(at, it).lstat().st_size > 2.5 * len(text)]

        @meson.workflow
        def flow(data: Path):
            return copied.map(divide(data))

        if __name__ == "__main__":
            print(flow.submit(data=Path("../data.bin")).result)
    """
    project.write({"flow.py": code, "../data.bin": b"x" * 2_000_000})
    assert project.run("python", "flow.py") == "[[], [], []]"
