"""The Debian packages in a clean Debian 12: installed, upgraded, removed and purged. Data survives all but the purge.

    packages.py --packages build/package

Needs a Docker engine, since packages are installed for a whole system.
"""

import argparse
import glob
import os
import re
import shutil
import sys
import time

from deployment import debian_machine
from deployment import docker_engine
from harness import support
from deployment.docker_engine import run

NAMES = ["libquoral-dev", "libquoral0", "python3-quoral", "quoral-client", "quoral-server"]
INSTALL = "DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "
EXPOSURE_MAX = 1.5  # of 10, as `systemd-analyze security` counts
# As the unit starts it, and stopped at the end.
SERVE = """
    setpriv --reuid=quoral --regid=quoral --init-groups %s >/tmp/log 2>&1 & server=$!
    i=0
    until quoralctl --endpoints 127.0.0.1:2379 endpoint health --command-timeout=1s >/dev/null 2>&1; do
        i=$((i + 1)); [ $i -lt 30 ] || { cat /tmp/log; exit 1; }
        kill -0 $server || { cat /tmp/log; exit 1; }
    done
    %s
    kill $server; wait $server
"""


# Types beginnings of words and tabs at a shell's prompt, where functions instead of the programs say what is called.
COMPLETE = r"""
import os, pty, re, select, sys, time
tell = "quoralctl() { echo DID: quoralctl $*; }; quoralutl() { echo DID: quoralutl $*; }; PS1='READY> '"
with open("/root/.bashrc", "w") as f:
    f.write(". /usr/share/bash-completion/bash_completion; " + tell)
with open("/root/.zshrc", "w") as f:
    f.write("autoload -U compinit; compinit -u; " + tell)
fish = "function fish_prompt; echo -n 'READY> '; end"
for program in ("quoralctl", "quoralutl"):
    fish += "; function %s; echo DID: %s $argv; end" % (program, program)
shells = {"bash": ["bash", "-i"], "zsh": ["zsh", "-i"], "fish": ["fish", "-i", "-C", fish]}
child, terminal = pty.fork()
if child == 0:
    os.environ.update(TERM="dumb", HOME="/root", LANG="C.UTF-8")
    os.execvp(sys.argv[1], shells[sys.argv[1]])
said = b""
def until(pattern):
    global said
    end = time.time() + 60
    while time.time() < end:
        found = re.search(pattern, said)
        if found:
            said = said[found.end():]
            return found[0].decode().strip()
        if select.select([terminal], [], [], 0.5)[0]:
            said += os.read(terminal, 65536)
    sys.exit("no %r in %r" % (pattern, said))
for keys in ("quoralctl endp\tov\t\r", "quoralutl certi\t--cl\t\r"):
    until(rb"READY> ")
    os.write(terminal, keys.encode())
    print(until(rb"DID: [^\r\n]*"))
"""


def higher_versions(packages, into):
    """The same packages with a version that counts as the next."""
    for package in packages:
        tree = os.path.join(into, "tree")
        run("dpkg-deb", "-R", package, tree)
        control = os.path.join(tree, "DEBIAN", "control")
        with open(control, encoding="utf-8") as f:
            text = f.read()
        version = re.search(r"^Version: (.*)$", text, re.M)[1]
        with open(control, "w", encoding="utf-8") as f:
            f.write(text.replace(version, version + "+next"))
        run("dpkg-deb", "--root-owner-group", "-b", tree, into)
        shutil.rmtree(tree)


class Machine(debian_machine.Machine):
    """One for packages. Where systemd does not run in a container, the server is started by hand."""

    def serve(self, script):
        """Runs it beside the server; what it prints."""
        if self.booted:
            return self.sh("systemctl start quorald; " + script)
        command = self.sh("sed -n 's/^ExecStart=//p' /lib/systemd/system/quorald.service")
        return self.sh(SERVE % (command, script))


def new_machine(project, directory):
    debian_machine.build(project, "bash-completion", "fish", "python3", "zsh")
    volume = "--volume=%s:/packages:ro" % directory
    machine = Machine(project, "booted", volume)
    if machine.booted:
        return machine
    print("systemd does not run in a container here: the unit was not started", flush=True)
    return Machine(project, "plain", volume, command=("sleep", "infinity"))


def check_installed(machine):
    machine.equal("stat -c '%U %G %a' /var/lib/quoral", "quoral quoral 700")
    machine.equal("ldconfig -p | grep -c 'libquoral.so.0 '", "1")
    machine.equal("ls /usr/share/bash-completion/completions/quoral* /usr/share/fish/vendor_completions.d/quoral* "
                  "/usr/share/quoral-client/*.ps1 /usr/share/zsh/vendor-completions/_quoral* | wc -l", "8")
    machine.sh("quoralutl version; quorald --version; python3 -c 'import quoral.aio'")


def wait(machine, script, wanted, seconds=30):
    """Until it prints this."""
    end = time.monotonic() + seconds
    while (said := machine.sh(script + " || true")) != wanted:
        if time.monotonic() > end:
            support.fail("%s\nsays %r, not %r" % (script, said, wanted))
        time.sleep(0.2)


def check_unit(machine):
    """The service as systemd runs it: ready when it serves, restarted after a crash, and clear about mistakes."""
    state = "systemctl show quorald --value -p "
    machine.equal("systemctl is-active quorald; systemctl is-enabled quorald", "active\nenabled")
    machine.sh("systemctl restart quorald; quoralctl --endpoints 127.0.0.1:2379 endpoint health --command-timeout=1s")
    machine.sh("kill -9 $(%s MainPID)" % state)
    wait(machine, state + "NRestarts", "1")
    wait(machine, "systemctl is-active quorald", "active")
    exposure = float(machine.sh("systemd-analyze security quorald --no-pager | "
                                "sed -n 's/.*exposure level.*: \\([0-9.]*\\) .*/\\1/p'"))
    if exposure > EXPOSURE_MAX:
        support.fail("systemd-analyze security gives it %s" % exposure)
    machine.sh("cp /etc/quoral/quorald.yaml /root/before.yaml; echo 'cert-file: x' >> /etc/quoral/quorald.yaml; "
               "! systemctl restart quorald 2>/dev/null")
    mistake = "there is no key .cert-file. at the top level"
    wait(machine, state + "StatusText | grep -c '%s'" % mistake, "1")
    machine.sh("cat /root/before.yaml > /etc/quoral/quorald.yaml; systemctl reset-failed quorald; "
               "systemctl restart quorald")
    print("systemd: ready when it serves, restarted after a crash; exposure %s" % exposure, flush=True)


def check_completion(machine):
    """Real shells on a terminal, which complete what is typed."""
    machine.write("/root/complete.py", COMPLETE)
    for shell in ("bash", "zsh", "fish"):
        machine.equal("python3 /root/complete.py " + shell,
                      "DID: quoralctl endpoint overview\nDID: quoralutl certificates --clients")
    print("bash, fish and zsh complete", flush=True)


def check(machine):
    get = "quoralctl --endpoints 127.0.0.1:2379 get greeting --print-value-only"
    machine.sh("apt-get update -qq; " + INSTALL + "/packages/first/*.deb", timeout=docker_engine.BUILD_S)
    check_installed(machine)
    machine.serve("quoralctl --endpoints 127.0.0.1:2379 put greeting hello")
    check_completion(machine)
    if machine.booted:
        check_unit(machine)
    machine.sh("echo '# mine' >> /etc/quoral/quorald.yaml")
    print("installed: serves", flush=True)

    machine.sh(INSTALL + "/packages/next/*.deb", timeout=docker_engine.BUILD_S)
    machine.equal("dpkg-query -W -f '${Version}\\n' %s | grep -c +next" % " ".join(NAMES), str(len(NAMES)))
    machine.equal("tail -1 /etc/quoral/quorald.yaml", "# mine")
    check_installed(machine)
    if machine.serve(get) != "hello":
        support.fail("the upgrade has lost data")
    print("upgraded: data and configuration are there", flush=True)

    machine.sh("apt-get remove -y -qq quoral-server")
    machine.equal("ls /usr/bin/quorald 2>/dev/null || tail -1 /etc/quoral/quorald.yaml", "# mine")
    machine.sh(INSTALL + "/packages/next/quoral-server_*.deb")
    if machine.serve(get) != "hello":
        support.fail("removing the package has removed data")
    print("removed and installed again: data is there", flush=True)

    machine.sh("apt-get purge -y -qq " + " ".join(NAMES))
    machine.equal("find / -xdev -path /proc -prune -o -path /packages -prune -o -name '*quoral*' -print", "")
    print("purged: nothing is left", flush=True)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--packages", required=True, help="what ./dev package has made")
    options = parser.parse_args()
    packages = [p for p in glob.glob(os.path.join(options.packages, "*.deb")) if "-dbgsym_" not in p]
    names = sorted(os.path.basename(p).split("_")[0] for p in packages)
    if names != NAMES:
        support.fail("%s has the packages %s" % (options.packages, names))
    if not docker_engine.answers("docker", "info"):
        support.skip("no Docker engine answers: the packages were not installed")
    print(docker_engine.ensure_base_image(), flush=True)
    directory = support.scratch("packages")
    project = docker_engine.PROJECT + str(os.getpid())
    try:
        for below in ("first", "next"):
            os.mkdir(os.path.join(directory, below))
        for package in packages:
            shutil.copy(package, os.path.join(directory, "first"))
        higher_versions(packages, os.path.join(directory, "next"))
        check(new_machine(project, directory))
    finally:
        docker_engine.remove_project(project)
        shutil.rmtree(directory, ignore_errors=True)
    print("ok")


if __name__ == "__main__":
    sys.exit(main())
