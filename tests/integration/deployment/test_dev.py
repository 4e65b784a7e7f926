"""Tests the progress display of ./dev, with a script in place of CMake, and its messages on a system without dpkg."""

import os
import pty
import select
import shutil
import subprocess

import pytest

from harness import manual, support

# The build lasts until the test creates the file `finish`, which contains the exit code.
CMAKE = """#!/bin/sh
[ "$1" = --build ] || exit 0
echo '[1/2] first step'
echo '[2/2] second step'
until [ -s finish ]; do sleep 0.05; done
exit $(cat finish)
"""


def build_until_progress_is_shown(directory, descriptors, exit_code):
    """Runs `./dev build` with its output on a (reader, writer) pair. Returns its exit code and its output."""
    shutil.copy(os.path.join(support.ROOT, "dev"), directory)
    manual.save(os.path.join(directory, "cmake"), CMAKE)
    manual.save(os.path.join(directory, "dpkg-query"), "#!/bin/sh\necho installed\n")
    reader, writer = descriptors
    process = support.spawn([os.path.join(directory, "dev"), "build", "release"], stdin=subprocess.DEVNULL,
                            stdout=writer, stderr=writer,
                            env=dict(os.environ, PATH=directory + ":" + os.environ["PATH"], TERM="xterm"))
    output = b""

    def has_shown_progress():
        nonlocal output
        while select.select([reader], [], [], 0)[0]:
            output += os.read(reader, 65536)
        return b" s: [2/2] second step" in output

    try:
        support.wait_until("./dev shows its progress", has_shown_progress)
    finally:
        manual.save(os.path.join(directory, "finish"), str(exit_code))
        process.wait(support.PATIENCE_S)
        has_shown_progress()
        os.close(reader)
        os.close(writer)
    return process.returncode, output.decode()


@pytest.mark.parametrize("exit_code", [0, 1])
def test_terminal_gets_a_status_line_and_the_log_only_on_failure(directory, exit_code):
    code, output = build_until_progress_is_shown(directory, pty.openpty(), exit_code)
    assert code == exit_code
    assert "\r\033[K" in output
    assert ("[1/2] first step\r\n" in output) == (exit_code != 0)


def test_pipe_gets_plain_lines(directory):
    code, output = build_until_progress_is_shown(directory, os.pipe(), 0)
    assert code == 0
    assert " s: [2/2] second step\n" in output
    assert "\r" not in output


def run_without_dpkg(directory, command, *hidden):
    """Runs ./dev in a copy of the build files, with this machine's programs but none of its libraries."""
    for name in ("dev", "CMakeLists.txt", "CMakePresets.json"):
        shutil.copy(os.path.join(support.ROOT, name), directory)
    shutil.copytree(os.path.join(support.ROOT, "cmake"), directory + "/cmake")
    os.mkdir(directory + "/bin")
    for name in set(os.listdir("/usr/bin")) - {"dpkg", "dpkg-query", "apt-get", *hidden}:
        os.symlink("/usr/bin/" + name, directory + "/bin/" + name)
    done = subprocess.run([directory + "/dev", command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          env={"PATH": directory + "/bin", "PKG_CONFIG_LIBDIR": directory}, check=False)
    assert done.returncode == 1, done.stdout
    return done.stdout


def test_without_dpkg_missing_tools_are_named(directory):
    assert run_without_dpkg(directory, "run", "ninja", "cmake").endswith("Install:  cmake ninja\n")


def test_without_dpkg_the_build_names_missing_libraries(directory):
    assert {"libczmq>=4.2", "libsodium>=1.0.18"} <= set(run_without_dpkg(directory, "run").split())


def test_without_dpkg_packaging_is_refused(directory):
    assert "Run it on Debian" in run_without_dpkg(directory, "package")
