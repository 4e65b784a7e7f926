#!/usr/bin/python3
"""The cluster at a glance: any member answers for all, and tells who is missing and what is wrong.

    overview.py --server build/release/quorald --ctl build/release/quoralctl
"""

import json
import re
import shutil
import signal
import subprocess

import support
from cluster import Cluster


def check(condition, text):
    if not condition:
        support.fail(text)


class Viewer:
    def __init__(self, ctl, cluster):
        self.ctl, self.cluster = ctl, cluster

    def run(self, member, *arguments):
        return subprocess.run([self.ctl, "--endpoints", member.target, "endpoint", "overview"] + list(arguments),
                              stdout=subprocess.PIPE, check=True, timeout=60).stdout

    def members(self, asked):
        """By name."""
        return {m["name"]: m for m in json.loads(self.run(asked, "-w", "json"))["members"]}


def check_all(viewer):
    """Wherever one asks, all are there, and agree. One that answers late is missing, and one may be behind,
    but not for ever."""
    leader = viewer.cluster.leader().label
    for asked in viewer.cluster.members:
        found = {}

        def is_whole():
            found.clear()
            found.update(viewer.members(asked))  # pylint: disable=cell-var-from-loop
            return sorted(found) == ["m0", "m1", "m2"] and found[leader]["recent"]["writes"] == 10 and all(
                not member["missing"] and member["leader"] == found[leader]["id"] and member["figures"] and
                member["version"] and member["keys"] == 10 for member in found.values())

        try:
            viewer.cluster.wait("%s answers for all" % asked.label, is_whole)
        except SystemExit:
            print(json.dumps(found, indent=1))
            raise


def check_missing(viewer):
    """One that hangs, one that is down; and what follows from both."""
    asked, hanging, down = viewer.cluster.members
    hanging.pause()
    viewer.cluster.wait("a member that hangs is missing",  # after a second, so long an answer is good
                        lambda: re.search("not answered|cannot be", viewer.members(asked)["m1"]["missing"]))
    hanging.process.send_signal(signal.SIGCONT)
    down.kill()
    viewer.cluster.wait("a member that is down is missing",
                        lambda: "cannot be reached" in viewer.members(asked)["m2"]["missing"])
    hanging.kill()
    viewer.cluster.wait("the last one knows no leader",
                        lambda: [p["what"] for p in viewer.members(asked)["m0"]["problems"]] == ["no leader"])
    text = viewer.run(asked).decode()
    check(re.search(r"^m2 +missing$", text, re.M) and "m0: no leader. More than half" in text, "people see\n" + text)


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--ctl", required=True)
    options = support.parse(parser)
    directory = support.scratch("overview", in_memory=True)
    cluster = Cluster(options.server, directory)
    try:
        cluster.start()
        leader = cluster.leader()
        for i in range(10):
            cluster.call(leader, "KV/Put", cluster.rpc.PutRequest(key=b"%d" % i, value=b"x"))
        viewer = Viewer(options.ctl, cluster)
        check_all(viewer)
        check_missing(viewer)
    finally:
        cluster.stop()
    shutil.rmtree(directory)
    support.count("overviews of three members, of two and of one")


if __name__ == "__main__":
    main()
