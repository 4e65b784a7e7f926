"""Tests the installation from source in docs/guides/production.md, and the Debian packages' copy of the manual."""

import filecmp
import glob
import os
import re
import subprocess

import pytest

from deployment import test_manual
from deployment.systemd_site import block, steps
from harness import manual, support

PAGE = os.path.join(support.ROOT, "docs", "guides", "production.md")


@manual.sandboxed
def test_installation_from_source_works_as_printed(build):
    """CMake builds the printed targets in the build under test, because ./dev would configure another one."""
    manual.enter_sandbox()
    manual.put_layer_over(build.programs)
    os.mkdir("build")
    os.symlink(build.programs, "build/release")
    os.environ["HOME"] = manual.SCRATCH
    reader = manual.Newcomer()
    (install, _), (check, _) = steps("production.md", "Install from source")
    for command in manual.commands(install):
        reader.run(command.replace("./dev build release", "cmake --build %s --target" % build.programs))
    assert re.fullmatch(r"quoralctl version: [\d.]+\nAPI version: [\d.]+\n", reader.run(check))
    prefix = os.path.join(manual.SCRATCH, ".local")
    for program in ("quorald", "quoralctl", "quoralutl"):
        assert reader.run("command -v " + program) == "%s/bin/%s\n" % (prefix, program)
        assert glob.glob("%s/share/man/man?/%s.?" % (prefix, program))
    assert "-I" + prefix in reader.run("pkg-config --cflags quoral")
    reader.run(block("production.md", "Uninstall", "install_manifest"))
    assert reader.run("find ~/.local ! -type d") == ""


def check_manual(copy):
    """The copy must have the README and every file of docs/ under its own name, and no broken links."""
    for path in [os.path.join(support.ROOT, "README.md"), *test_manual.files(os.path.join(support.ROOT, "docs"))]:
        assert os.path.isfile(os.path.join(copy, os.path.relpath(path, support.ROOT))), path
    assert test_manual.broken_links(copy) == []
    assert os.access(os.path.join(copy, "client/examples/recipes/shard_worker.sh"), os.X_OK)


def test_copy_of_the_manual_is_complete(directory):
    subprocess.run([os.path.join(support.ROOT, "packaging", "copy-manual"), directory], check=True)
    check_manual(directory)
    assert filecmp.cmp(PAGE, os.path.join(directory, "docs", "guides", "production.md"), shallow=False)


@pytest.mark.hunt
@manual.sandboxed
@pytest.mark.parametrize("options", [[], ["-DCMAKE_BUILD_TYPE=Release"]], ids=["default", "release"])
def test_plain_cmake_needs_no_debian_paths_and_keeps_assertions(options):
    manual.enter_sandbox()
    for hidden in filter(os.path.isdir, ["/usr/share/nodejs", "/usr/share/doc"]):
        subprocess.run(["mount", "-t", "tmpfs", "empty", hidden], check=True)
    subprocess.run(["cmake", "-S", support.ROOT, "-G", "Ninja", *options], check=True)
    subprocess.run(["ninja", "console"], check=True)
    commands = subprocess.check_output(["ninja", "-t", "commands", "quorald"], text=True)
    assert " -O" in commands and "NDEBUG" not in commands
