"""The same comparison for programs that need large installations. `cargo xtask test --long observer` runs it."""

import pytest
from test_unchanged_programs import FILES, compare

MORE_FILES = {
    "reader.go": """
        package main
        import ("fmt"; "os")
        func main() { text, _ := os.ReadFile(os.Args[1]); fmt.Println(string(text)); os.Exit(3) }
    """,
    "Reader.java": """
        public class Reader {
            public static void main(String[] words) throws Exception {
                System.out.println(java.nio.file.Files.readString(java.nio.file.Path.of(words[0])));
                System.exit(new ProcessBuilder("sh", "-c", "exit 3").start().waitFor());
            }
        }
    """,
    "ranks.py": """
        import os, torch
        from torch import distributed
        distributed.init_process_group("gloo")
        total = torch.tensor(int(open(os.environ["DATA"]).read()) / 2)
        distributed.all_reduce(total)
        if distributed.get_rank() == 0:
            print("total", total.item())
        distributed.destroy_process_group()
    """,
}
GO = "GOCACHE=/tmp/meson-go go build -o reader"
NESTED = "mkdir -p root; cp reader root/reader; cp --parents $(ldd reader | grep -o '/[^ ]*') root; cp $DATA root/rows"
PROGRAMS = {
    "static Go": (f"CGO_ENABLED=0 {GO} reader.go", './reader "$DATA"', False),
    "linked Go": (f"{GO} -buildmode=pie -ldflags=-linkmode=external reader.go", './reader "$DATA"', False),
    "musl": ("musl-gcc reader.c -o reader", './reader "$DATA"', True),
    "sudo": ("cc reader.c -o reader", 'sudo ./reader "$DATA"; sudo -u nobody id -un', False),
    "gdb": (
        "cc reader.c -o reader",
        'gdb -q -batch -ex "break main" -ex run -ex continue --args ./reader "$DATA" | sed "s/0x.*\\|process [0-9]*//"',
        True,
    ),
    "Java": ("javac Reader.java", 'java Reader "$DATA"', True),
    "torchrun": ("", "OMP_NUM_THREADS=1 torchrun --master-addr=127.0.0.1 --nproc-per-node=2 ranks.py", True),
    "container": ("cc reader.c -o reader", f"{NESTED}; unshare -mpf --root=root /reader /rows", False),
    "sandbox": ("", 'bwrap --ro-bind / / --unshare-all --proc /proc cat "$DATA"', False),
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_program_equals_its_shell(name, project, tmp_path_factory):
    project.write({**FILES, **MORE_FILES})
    compare(project, tmp_path_factory.mktemp("data") / "rows", *PROGRAMS[name])
