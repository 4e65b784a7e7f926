"""A machine on which a reader follows a guide.

It is a network namespace with a host name and a directory, which stands for /etc/quoral. The test plays the parts of
apt-get, scp and systemctl, which test_production.py runs for real.
"""

import json
import os
import pathlib
import re
import shutil

from harness import manual, netns, support
from harness.cluster import BRISK


def blocks(guide, heading):
    page = os.path.join(support.ROOT, "docs", "guides", guide)
    return [code.replace("10.0.0.", netns.PREFIX) for _, _, code in dict(manual.sections(page))[heading]]


def prepare_files(reader, join):
    """Creates the secret and the configuration in the current directory."""
    support.need_programs("nsenter", "hostname")
    reader.run("quoralutl init " + join)
    timing = "".join("%s: %s\n" % tuple(flag[2:].split("=")) for flag in BRISK)
    pathlib.Path("quorald.yaml").write_text("join: %s\nsecret: cluster.secret\ndata-dir: data\n%s" % (join, timing),
                                            encoding="utf-8")


class Machine:
    def __init__(self, reader, network, name):
        self.reader, self.node, self.exports = reader, network.add_node(), []
        self.etc = pathlib.Path(self.node.address).absolute()
        self.etc.mkdir()
        self.enter = "nsenter --net=/proc/%d/fd/%d " % (os.getpid(), self.node.namespace)
        script = "hostname %s; exec quorald --config-file quorald.yaml" % name
        self.service = self.enter + "unshare --uts --wd=%s sh -c '%s'" % (self.etc, script)

    def copy_files(self, source):
        for name in ("cluster.secret", "quorald.yaml"):
            shutil.copy(source / name, self.etc)
        return self

    def stop(self):
        if self.service in self.reader.running:
            self.reader.stop(self.service)

    def restart(self):
        self.stop()
        self.reader.start(self.service).expect(manual.SERVING)

    def shell(self, command):
        """Returns the command line that runs `command` on this machine."""
        script = "\n".join([*self.exports, command.strip()])
        return self.enter + "bash <<'END'\n%s\nEND" % script.replace("/etc/quoral", str(self.etc))

    def type(self, command):
        copied = re.fullmatch(r"scp root@(.*):/etc/quoral/\{cluster.secret,quorald.yaml\} /etc/quoral/", command)
        if copied:
            self.copy_files(pathlib.Path(copied[1]))
        elif command in ("systemctl start quorald", "systemctl restart quorald"):
            self.restart()
        elif command == "systemctl stop quorald":
            self.stop()
        elif command.startswith("export "):
            self.exports.append(command)
        elif command in ("quorald reset", "quorald recover"):
            return self.type("cd /etc/quoral && %s --config-file quorald.yaml" % command)
        elif not command.startswith("apt-get install "):
            return self.reader.run(self.shell(command))
        return ""

    def follow(self, block):
        return "".join(map(self.type, manual.commands(block)))

    def ctl(self, words):
        return self.reader.run("quoralctl --credentials root.creds --endpoints %s:2379 %s" % (self.node.address, words))

    def histories(self):
        members = json.loads(self.ctl("endpoint overview -w json"))["members"]
        return {member["history"] for member in members} - {""}

    def has_three_voters(self):
        return len(re.findall(r"^db\d +(leader|follower) ", self.ctl("endpoint overview"), re.M)) == 3
