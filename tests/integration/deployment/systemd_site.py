"""Debian machines on which a test types a guide's commands, with real packages, systemd and ssh.

Each machine has one shell, and only the addresses in the commands are replaced.
"""

import os
import re
import shlex
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from deployment import debian_machine, docker_engine, prebuilt_packages
from deployment.docker_engine import docker
from harness import manual, support
from harness.program import Program

EVERY, OTHERS = "# on every machine\n", "# on the other machines\n"
# The trap misses a failure in the middle of an && list, but sees the status of the whole block.
PROFILE = """
cd /root; mkdir -p blocks
export ETCDCTL_COMMAND_TIMEOUT=%ds
trap 'failed_commands+="$BASH_COMMAND; "' ERR
""" % support.PATIENCE_S
# Each block is passed as a file, so that no command can consume the following ones from standard input.
TYPED = """
printf %s {commands} >{path}
failed_commands=
{before}. {path} </dev/null >{path}.log 2>&1
{after}printf '%s\\0%s\\0' "$(<{path}.log)" "$failed_commands"
"""


def section(page: str, heading: str) -> list[tuple[str, str, str]]:
    return dict(manual.sections(os.path.join(support.ROOT, "docs", "guides", page)))[heading]


def block(page: str, heading: str, text: str) -> str:
    """Returns the section's first code block that contains the text."""
    return next(code for _, _, code in section(page, heading) if text in code)


def steps(page: str, heading: str) -> list[tuple[str, str]]:
    """Returns each shell block of a section, with the output that the page shows after it."""
    found = section(page, heading)
    outputs = [code if language == "text" else "" for _, language, code in found[1:]]
    return [(code, output) for (_, language, code), output in zip(found, [*outputs, ""]) if language == "sh"]


def shows(printed: str, shown: str) -> bool:
    """Returns whether each line that a page shows was printed, apart from its numbers, keys and spacing."""
    def lines(text: str) -> set[str]:
        return {" ".join(re.sub(r"(?<=curve_key=)\S+|[\w.]*\d[\w.]*", "N", line).split())
                for line in text.splitlines()}

    return lines(shown) <= lines(printed)


class Terminal:
    """The administrator's shell session."""

    def __init__(self, machine: debian_machine.Machine) -> None:
        self.blocks = 0
        self.shell = Program("docker", "exec", "-i", machine.name, "bash")
        self.shell.say(PROFILE)

    def type(self, commands: str) -> str:
        """Returns the commands' output. All of them must succeed."""
        self.blocks += 1
        before, after = manual.around_own_timeout(commands)
        self.shell.say(TYPED.format(commands=shlex.quote(commands), path="/root/blocks/%d" % self.blocks,
                                    before=before, after=after))
        printed, failed = self.shell.expect(r"([^\0]*)\0([^\0]*)\0", docker_engine.COMMAND_S).groups()
        print("$ %s\n%s" % (commands.strip(), printed[-1500:]), flush=True)
        assert not failed, "%s failed:\n%s" % (failed, printed[-4000:])
        return printed.strip()


class Site:
    """Machines that have `packages` in /root, and Debian's packages `installed`. `options` are for `docker run`. Unless
    `downloads` is set, the machines can reach only each other."""

    def __init__(self, packages: list[str], installed: Sequence[str] = (), options: Sequence[str] = (),
                 downloads: bool = False) -> None:
        docker_engine.need_engine("machines with systemd")
        project = docker_engine.new_project()
        docker("network", "create", "--internal=%s" % (not downloads),
               "--label", "com.docker.compose.project=" + project, project)
        debian_machine.build(project, "iproute2", *installed, *prebuilt_packages.dependencies(packages))
        self.machines = [debian_machine.Machine(project, "db%d" % i, "--network=" + project, *options)
                         for i in (1, 2, 3)]
        self.first = self.machines[0]
        debian_machine.authorize_ssh(self.machines)
        key = self.first.sh("cat /root/.ssh/id_ed25519") + "\n"
        for machine in self.machines:  # the key stands in for the reader's forwarded agent
            machine.write("/root/.ssh/id_ed25519", key)
            machine.sh("cd /root/.ssh; chmod 600 id_ed25519; echo 'StrictHostKeyChecking accept-new' > config")
            for package in packages:
                docker("cp", package, machine.name + ":/root/")
        self.terminals = [Terminal(machine) for machine in self.machines]
        self.addresses = [machine.address() for machine in self.machines]

    def here(self, text: str) -> str:
        return re.sub(r"10\.0\.0\.([123])", lambda found: self.addresses[int(found[1]) - 1], text)

    def type(self, code: str, terminals: Sequence[Terminal] = ()) -> str:
        named = self.terminals if EVERY in code else self.terminals[1:] if OTHERS in code else self.terminals[:1]
        with ThreadPoolExecutor() as threads:
            return "\n".join(threads.map(lambda terminal: terminal.type(self.here(code)), terminals or named))

    def step(self, code: str, shown: str) -> str:
        printed = self.type(code)
        assert shows(printed, shown), "the page shows:\n%s\nbut the commands print:\n%s" % (shown, printed)
        return printed

    def follow(self, page: str, *headings: str) -> None:
        for heading in headings:
            for step in steps(page, heading):
                self.step(*step)

    def start_cluster(self) -> None:
        self.follow("production.md", "Install", "Start the cluster")

    def ctl(self, command: str) -> str:
        return self.first.sh("quoralctl --credentials /root/root.creds --command-timeout=60s " + command)

    def restore(self) -> None:
        """Restores /root/backup.db of the first machine, as the backup guide describes."""
        guide = ("backup.md", "Restore a cluster from a backup")
        for where, text in ((EVERY, "systemctl stop"), ("", "quorald restore"), (OTHERS, "quorald reset"),
                            (EVERY, "systemctl start")):
            self.type(where + next(code for code, _ in steps(*guide) if text in code))
        for machine in self.machines:
            machine.wait_until("the member serves", "systemctl is-active quorald")
        check = next(code for code, _ in steps(*guide) if "overview" in code)
        support.wait_until("all founders vote", lambda: self.type(check).count(" follower ") == 2, interval=1)

    def reboot(self) -> None:
        """Cuts the power of all machines. Started in the same order, they get the same addresses."""
        docker("kill", *(machine.name for machine in self.machines))
        for machine in self.machines:
            docker("start", machine.name)
        for machine in self.machines:
            machine.wait_for_boot()
        assert self.addresses == [machine.address() for machine in self.machines]
        self.terminals = [Terminal(machine) for machine in self.machines]
