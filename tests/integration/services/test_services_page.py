"""docs/services.md, followed from its first line to its last: its commands are run as they stand there, its programs
are saved and started, and what it promises comes out.

    services_page.py --server build/release/quorald --programs build/release

All of it happens in a world of its own, where quorald has its usual ports. service_render.py follows the section about
proxies.
"""

import os
import re
import signal
import subprocess
import sys
import time

from deployment import test_readme as readme
from harness import support
from harness.cluster_load import until

PAGE = os.path.join(support.ROOT, "docs", "services.md")
ELSEWHERE = {"Proxies"}
SHARDS = 64


def furnish_world(options):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "services", readme.LAYERS], check=True)
    os.environ["PATH"] = os.path.abspath(options.programs) + ":" + os.environ["PATH"]
    os.chdir(readme.LAYERS)
    os.environ["ETCDCTL_ENDPOINTS"] = "127.0.0.1:2379"


def start_worker(newcomer, command, script):
    """The page's program, under the name by which the command starts it."""
    with open(command.split()[-1], "x", encoding="utf-8") as file:
        file.write(script)
        os.fchmod(file.fileno(), 0o755)
    return newcomer.start(command)


def end_worker(newcomer, worker):
    worker.signal(signal.SIGTERM)
    worker.wait()
    if newcomer.run("quoralctl get --prefix /services/resize/"):
        support.fail("the worker has gone, and its key has not")


def follow_suspects(newcomer, blocks):
    """The only instance is stopped, so its lease ends."""
    ((_, _, text),) = blocks
    watch, start = readme.commands(text)
    watcher, worker = newcomer.start(watch), newcomer.start(start)
    watcher.expect("^added .* ready ")
    worker.signal(signal.SIGSTOP)
    watcher.expect("^changed .* suspect ")
    worker.signal(signal.SIGCONT)
    watcher.expect("^changed .* ready ")
    end_worker(newcomer, worker)
    newcomer.stop(watch)


def follow_shards(newcomer, blocks):
    """The worker writes for all shards, each with the token of its owner."""
    (_, _, first), (_, _, script) = blocks
    start, show = readme.commands(first)
    worker = start_worker(newcomer, start, script)
    until("the worker has written for all shards", lambda: len(
        newcomer.run("quoralctl get --prefix /resized/ --keys-only").split()) == SHARDS, SHARDS)
    owned = re.findall(r"^\d+ .*$", newcomer.run(show), re.M)
    if len(owned) != SHARDS:
        support.fail("%s does not show %d shards" % (show, SHARDS))
    end_worker(newcomer, worker)


def follow_change(newcomer, blocks):
    """A write ends when the worker has put it in force."""
    (_, _, example), (_, _, start), (_, _, script) = blocks
    write = re.match(r"\$ (.*)\n", example).group(1)
    worker = start_worker(newcomer, start.strip(), script)
    worker.expect("registered$")
    with open("new.json", "w", encoding="utf-8") as file:
        file.write("new")
    if not re.fullmatch(r"revision \d+: applied by 1 of 1\n", newcomer.run(write)):
        support.fail(write + " does not say who has applied it")
    with open("resize.conf", encoding="utf-8") as file:
        if '"Value" : "new"' not in file.read():
            support.fail("the worker works by something older")
    end_worker(newcomer, worker)


SPECIAL = {
    "When most expire at once": follow_suspects,
    "Shards": follow_shards,
    "Who has applied a change": follow_change,
}


def main():
    parser = support.arguments(__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--inside", action="store_true", help="this process is in a world of its own already")
    options = support.parse(parser)
    if not options.inside:
        readme.enter_world()
    furnish_world(options)
    newcomer = readme.Newcomer()
    newcomer.start("quorald --data-dir data").expect(readme.SERVING)
    newcomer.start("quoralctl service watch resize --announce").expect("^fresh")  # who drains waits for nobody else
    count = 0
    for heading, blocks in readme.sections(PAGE):
        if heading in ELSEWHERE:
            continue
        begin = time.monotonic()
        SPECIAL.get(heading, readme.follow_all)(newcomer, blocks)
        print("%s: %.0f s" % (heading, time.monotonic() - begin), flush=True)
        count += len(blocks)
    support.count("services.md: %d pieces of code do what it says" % count)


if __name__ == "__main__":
    sys.exit(main())
