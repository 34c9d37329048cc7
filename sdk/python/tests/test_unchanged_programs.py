"""Observing changes no program. A step equals its shell, and is reused only if it was seen."""

import subprocess

import pytest
from conftest import program
from test_scripts import run

READER = r"""
#include <stdio.h>
int main(int count, char **words) {
    FILE *file = fopen(words[1], "r");
    printf("%c\n", fgetc(file));
    return fclose(file) + 3;
}
"""
FILES = {
    "reader.c": READER,
    "own.c": r"""
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <stdio.h>
        FILE *fopen(const char *path, const char *mode) {
            puts("own library");
            return ((FILE *(*)(const char *, const char *)) dlsym(RTLD_NEXT, "fopen"))(path, mode);
        }
    """,
    "plugin.c": r"""
        #include <dlfcn.h>
        #include <stdio.h>
        #include <unistd.h>
        int main(int count, char **words) {
            dlopen("absent.so", RTLD_NOW), access("absent", F_OK);
            printf("%s\n", dlerror());
            printf("%d\n", dlopen("own.so", RTLD_NOW) != NULL);
            fflush(stdout);
            return execlp("cat", "cat", words[1], NULL);
        }
    """,
}
# How to build, how to start, and whether Meson sees the reads.
PROGRAMS = {
    "static": ("cc -static reader.c -o reader", './reader "$DATA"', False),
    "sanitizer": ("cc -fsanitize=address reader.c -o reader", './reader "$DATA"', False),
    "preload": ("cc reader.c -o reader; cc -shared own.c -o own.so", 'LD_PRELOAD=./own.so ./reader "$DATA"', True),
    "loader": (
        "mkdir lib; cc -shared own.c -o lib/own.so; cc plugin.c -o reader -Wl,-rpath,'$ORIGIN/lib'",
        './reader "$DATA"',
        True,
    ),
    "environment": ("", 'env -i env; env | grep -c PRELOAD; LD_PRELOAD= printenv LD_PRELOAD; env -i cat "$DATA"', True),
    "system": ("", r"""awk 'BEGIN { exit system("echo $0 '\''a b'\''; absent; cat $DATA") + 4 }'""", True),
    "libraries": ("", 'ldd /bin/sh | cut -d"(" -f1; cat "$DATA"', True),
}


def compare(project, data, build, command, is_seen):
    project.write({"run.sh": f"exec 2>&1\n({command})\necho exit $?", ".gitignore": ""})
    subprocess.run(["sh", "-ec", build], cwd=project.folder, check=True)
    for value in "12":
        data.write_text(value)
        in_shell = project.start("sh", "run.sh", DATA=str(data)).stdout
        assert value in in_shell.rpartition("exit")[0], in_shell
        # The path is in no argument, so only the observer can find it.
        done = project.start("mesonctl", "run", "--option=cache=true", "--", "sh", "run.sh", DATA=str(data))
        assert done.stdout == in_shell, done.stderr
    done = project.start("mesonctl", "run", "--option=cache=true", "--", "sh", "run.sh", DATA=str(data))
    assert ("exit" not in done.stdout) == is_seen, done.stdout + done.stderr


@pytest.mark.parametrize("name", PROGRAMS)
def test_program_equals_its_shell(name, project, tmp_path_factory):
    project.write(FILES)
    compare(project, tmp_path_factory.mktemp("data") / "rows", *PROGRAMS[name])


def test_unseen_program_needs_a_decision(project, tmp_path_factory):
    data = tmp_path_factory.mktemp("data")
    flow = f"""
        import meson, subprocess

        @meson.step(observe=OBSERVE)
        def read():
            return subprocess.run(["{data}/reader", "{data}/rows"], capture_output=True, text=True).stdout.strip()

        @meson.step
        def report(value):
            open("{data}/online")
            return value

        @meson.workflow(dynamic=DYNAMIC)
        def decided():
            return report(read())
    """
    subprocess.run(["cc", "-static", "-xc", "-", "-o", data / "reader"], input=READER.encode(), check=True)

    def start(*flags):
        done = project.start("mesonctl", "run", "flow.py", "--wait", *flags)
        return done.stdout.partition("\n")[0], done.stdout + done.stderr

    for dynamic in "False", "True":
        (data / "rows").write_text("1"), (data / "online").unlink(missing_ok=True)
        project.write({"flow.py": flow.replace("DYNAMIC", dynamic).replace("OBSERVE", "True")})
        first, _ = start()
        (data / "rows").write_text("2"), (data / "online").touch()
        id, printed = start("--from", first)
        assert not id and all(it in printed for it in ("program reader", "--reuse read", "--repeat read")), printed
        for flag, result in ("--reuse", "1"), ("--repeat", "2"):
            assert f'"{result}"' in start("--from", first, flag, "read")[1]
        assert '"1"' in project.start("mesonctl", "retry", first, "--wait").stdout
    project.write({"flow.py": flow.replace("DYNAMIC", "False").replace("OBSERVE", "False")})
    assert "read: reused" in start("--from", start()[0])[1]


def test_unseen_program_in_the_real_folder_needs_keep(project):
    project.write({"writer.c": '#include <stdio.h>\nint main() { return fputs("1", fopen("model", "w")) < 0; }'})
    project.run("cc", "-static", "writer.c", "-o", "writer")
    assert "name them with --keep" in run(project, "--name=static", "--", "./writer")[1].stderr
    assert "keeping model" in run(project, "--keep=model", "--", "./writer")[1].stderr


def test_replaced_secret_and_changed_download_miss_the_cache(project, tmp_path_factory):
    cached = tmp_path_factory.mktemp("home") / ".cache/table"
    cached.parent.mkdir()
    flow = f"""
        import meson, os

        @meson.step(cache=True, env={{"KEY": meson.secret("replaced-key")}})
        def load():
            return len(os.environ["KEY"]) + int(open("{cached}").read())

        @meson.workflow
        def replaced():
            return load()

        if __name__ == "__main__":
            run = replaced.submit().wait(show=False)
            print(run["load"].state, run.result)
    """
    project.write({"flow.py": flow})
    for length, table, expected in (8, 1, "succeeded 9"), (8, 0, "memoized 9"), (9, 0, "succeeded 10"), (9, 20, "29"):
        table and cached.write_text(str(table))
        project.run("sh", "-c", f'echo {"k" * length} | "$0" secret set replaced-key', program("mesonctl"))
        assert project.run("python", "flow.py").endswith(expected)
