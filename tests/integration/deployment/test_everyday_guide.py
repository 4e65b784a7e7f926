"""Follows docs/guides/everyday.md on the local cluster and on a secured one, and compares the printed output."""

import os
import pathlib
import re
import shlex

from harness import manual, support
from services.test_recipes import SETUP, Reader

PAGE = os.path.join(support.ROOT, "docs", "guides", "everyday.md")
HOSTS = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
SECURED, DENIED = "Use a secured cluster", "Find a missing permission"
VARYING = re.compile(r"(?<=revision )\d+")
# What a section's last command prints, where the guide does not show it.
LAST_OUTPUT = {SECURED: r"OK\n", "Write a key that expires": r"OK\n", "Test your application": r".*\n1 passed in .*\n"}


def start_cluster(reader):
    reader.run("quoralutl init " + " ".join(HOSTS))
    members = [reader.start("quorald --secret cluster.secret --join {0} --name {1} --data-dir {1} "
                            "--listen-peer-urls https://{1}:2380 --listen-client-urls https://{1}:2379 "
                            "--initial-advertise-peer-urls https://{1}:2380".format(",".join(HOSTS), host))
               for host in HOSTS]
    for member in members:
        member.expect(manual.SERVING)


def follow(reader, *skipped):
    printed = ""
    for heading, blocks in manual.sections(PAGE):
        if heading in skipped:
            continue
        for _, language, code in blocks:
            code = code.replace("--cron ", "--cron --cron-window=1h ")  # a slow machine must not miss the window
            if name := re.match(r"(?:#|/\*) (\w+\.\w+)\s", code):
                pathlib.Path(name[1]).write_text(code)
            elif language == "text":
                assert VARYING.sub("", printed) == VARYING.sub("", code), heading
            elif language == "python":
                code = code.replace("Client()", "Client(timeout=%d)" % support.PATIENCE_S)
                printed = reader.run("python3 -c " + shlex.quote(code))
            elif language == "crontab":  # without its schedule, and with this test's paths
                line = code.split(None, 5)[5].replace("/etc/", "")
                if SECURED in skipped:
                    line = line.replace("--credentials web.creds ", "")
                assert reader.run(line.replace("/opt/web/report.sh", "echo ran")) == "ran\n"
            else:
                assert language == "sh", heading
                printed = reader.run("set -e\n" + code)
        assert heading not in LAST_OUTPUT or re.fullmatch(LAST_OUTPUT[heading], printed), printed


@manual.sandboxed
def test_the_guide_works_on_the_local_cluster(build):
    support.need_programs("cc", "cmake", "pkg-config")
    manual.enter_sandbox()
    follow(Reader(build), SETUP, SECURED, DENIED)  # a Reader has followed the setup


@manual.sandboxed
def test_the_guide_works_on_a_secured_cluster(build):
    support.need_programs("cc", "pkg-config")
    manual.enter_sandbox(*HOSTS)
    reader = manual.Newcomer(build.programs)
    reader.environment.update(PYTHONPATH=os.path.join(support.ROOT, "client", "python", "src"), PKG_CONFIG_PATH=".")
    pathlib.Path("quoral.pc").write_text(
        "Name: quoral\nDescription: this build\nVersion: 0\nCflags: -I{0}/client\nLibs: -L{1} -Wl,-rpath,{1} -lquoral\n"
        .format(support.ROOT, os.path.dirname(build.library)))
    start_cluster(reader)
    follow(reader, SETUP)
