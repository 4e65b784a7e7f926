"""Follows docs/guides/etcd_clients.md on three members with --secret and --join, and compares the printed output."""

import os
import pathlib
import shutil
import subprocess

import pytest

from deployment.test_everyday_guide import HOSTS, start_cluster
from harness import manual, support

PAGE = os.path.join(support.ROOT, "docs", "guides", "etcd_clients.md")
PINNED = pathlib.Path(support.ROOT, "tests", "reference", "frameworks")
# With these settings, Go reuses the packages that it compiled for the fixture `go`.
GO_SETTINGS = {"GOFLAGS": "-trimpath", "CGO_ENABLED": "0", "GOTOOLCHAIN": "local"}
BLOCKS = [(language, code) for _, blocks in manual.sections(PAGE) for _, language, code in blocks]
(PROGRAM,) = (code for language, code in BLOCKS if language == "go")
(DOWNLOAD,) = (code for _, code in BLOCKS if code.startswith("go mod init"))


def export_credentials(reader):
    """Follows the guide's links to authentication.md."""
    sections = dict(manual.sections(os.path.join(os.path.dirname(PAGE), "authentication.md")))
    printed = [reader.run("set -e\n" + code)
               for heading in ("Create credentials", "Use other clients") for _, _, code in sections[heading]]
    assert printed[-1] == "200\n"


@manual.sandboxed
def test_the_guide_works_as_printed(go, build):
    support.need_programs("go", "etcdctl", "curl")
    manual.enter_sandbox(*HOSTS)
    os.mkdir("hello")  # Go ignores a go.mod directly in TMPDIR
    os.chdir("hello")
    reader = manual.Newcomer(build.programs)
    reader.environment.update(GO_SETTINGS)
    # Debian's older Go may be installed too.
    go_directory = os.path.dirname(os.path.realpath(shutil.which("go")))
    reader.environment["PATH"] = go_directory + ":" + reader.environment["PATH"]
    start_cluster(reader)
    export_credentials(reader)
    (_, etcdctl), *rest = BLOCKS
    printed = reader.run(etcdctl)
    assert printed == "OK\n"
    for language, code in rest:
        if code == PROGRAM:
            assert reader.run('"$(go env GOROOT)/bin/gofmt"', typed=code) == code
            manual.save("main.go", code.replace("10*time.Second", "%d*time.Second" % support.PATIENCE_S))
        elif code == DOWNLOAD:  # the sandbox has no network, so it uses the modules that are already downloaded
            assert code.split()[-1].replace("@", " ") in (PINNED / "go.mod").read_text("utf-8")
            for name in ("go.mod", "go.sum"):
                shutil.copy(PINNED / name, name)
        elif language == "text":
            assert printed == code
        else:
            printed = reader.run("set -e\n" + code)


@pytest.mark.hunt
def test_the_printed_commands_download_every_module_of_the_program(go, directory):
    pathlib.Path(directory, "main.go").write_text(PROGRAM, "utf-8")
    subprocess.run(["sh", "-ec", DOWNLOAD + "go list -deps main.go"], cwd=directory, env={**os.environ, **GO_SETTINGS},
                   check=True)
