"""`./dev hunt soak`: the container guide's secured project under light load, with deployments and killed members.

A restart hides a leak, so quoral1 is never killed, and the services client and steady-* are never deployed.
"""

import collections
import itertools
import json
import operator
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import time

import pytest
import yaml

from deployment import docker_engine
from deployment.docker_engine import docker
from deployment.test_compose_project import MEMBERS, OwnProject, until
from harness import support

SERVERS = {"rep": "tcp://127.0.0.1:5555", "web": "http://127.0.0.1:8080",
           "steady-rep": "tcp://127.0.0.1:5556", "steady-web": "http://127.0.0.1:8081"}
DEPLOYED = ["worker", "rep", "web"]
SUBSCRIBERS = ["watch", "cache"]
LONG_LIVED = ["quoral1", "client", "steady-rep", "steady-web"]
SAMPLED = [*MEMBERS, "client", *SERVERS]
METRICS = "http://127.0.0.1:2383"
STEP_S = 60
DOWN_S = 15  # longer than an election and a worker's lease
SAMPLES_MIN = 20  # a shorter run is still warming up
# What a process may gain between the third and the last quarter of the run.
MEMBER_GROWTH_KIB, BRIDGE_GROWTH_KIB, DESCRIPTOR_GROWTH = 1024, 256, 3

Sample = collections.namedtuple("Sample", "rss_kib descriptors caches_kib allocated_kib", defaults=[0])


class Soak(OwnProject):
    def add_programs(self):
        shutil.copy(os.path.join(support.HERE, "programs", "python", "soak.py"), self.directory)
        with open(os.path.join(self.directory, "Dockerfile"), "a", encoding="utf-8") as dockerfile:
            dockerfile.write("COPY --from=library /portable /usr/local\n")
        run, program = "quoralctl service run ", "python3 soak.py "
        upstreams = ["%s=%s" % each for each in SERVERS.items()]
        flags = " ".join("--upstream " + each for each in upstreams)
        programs = {name: ("--serve " + name, f"{run}--name {name} --proxy {address} -- {program}serve {address}")
                    for name, address in SERVERS.items()}
        programs["client"] = (" ".join("--call " + name for name in SERVERS),
                              f"{run}{flags} -- {program}call {' '.join(upstreams)}")
        programs["write"] = ("--readwrite /config/", program + "write")
        programs.update({name: ("--read /config/", program + name) for name in SUBSCRIBERS})

        file = yaml.safe_load(pathlib.Path(self.file).read_text("utf-8"))
        services = file["services"]
        for name, (permissions, command) in programs.items():
            services[name] = dict(services["worker"], command=command, volumes=[name + ":/credentials:ro"])
            services["credentials"]["environment"]["QUORAL_PROGRAMS"] += f"{name} {permissions}\n"
            services["credentials"]["volumes"].append(f"{name}:/credentials/{name}")
            file["volumes"][name] = None
        for name in MEMBERS:
            services[name]["environment"]["QUORAL_LISTEN_METRICS_URLS"] = METRICS
        for service in services.values():
            service["restart"] = "no"  # a crash must fail the test
        pathlib.Path(self.file).write_text(yaml.safe_dump(file), "utf-8")

    def ctl(self, *words):
        return docker("exec", self.container("quoral1"), "quoralctl", "--command-timeout=60s", *words)

    def output(self, service):
        return subprocess.run(["docker", "logs", self.container(service)], capture_output=True, text=True,
                              check=True).stdout

    def results(self, service, kind):
        return parse(self.output(service), kind)

    def start(self):
        self.type("docker compose build")
        self.type("docker compose up -d worker subscriber " + " ".join([*SERVERS, *SUBSCRIBERS]))
        until("the subscribers are ready", lambda: all(self.results(name, "ready") for name in SUBSCRIBERS))
        until("the workers are ready",
              lambda: self.ctl("get", "--prefix", "/services/").count('"ready"') == len(SERVERS) + 1)
        self.type("docker compose up -d --no-deps caller client write")
        self.wait_for_progress()

    def successes(self):
        replies = collections.Counter(service for service, _ in self.results("client", "replied"))
        return {"writes": len(self.results("write", "acknowledged")),
                "worker": self.output("caller").count("finished job"), **{name: replies[name] for name in SERVERS}}

    def wait_for_progress(self):
        before = self.successes()
        until("every program makes progress", lambda: all(now > before[name] for name, now in self.successes().items()))

    def deploy(self, service):
        old = self.container(service)
        self.type("./quoral-compose deploy " + service)
        assert self.container(service) != old

    def kill(self, member, leader):
        self.ctl("--endpoints=" + ",".join(name + ":2379" for name in MEMBERS), "move-leader", leader)
        docker("kill", self.container(member))
        time.sleep(DOWN_S)
        docker("start", self.container(member))
        until(member + " is healthy", lambda: self.health(member) == "healthy")

    def steps(self):
        """Takes one step each time, and yields its description."""
        kills = [("quoral2", "quoral2"), ("quoral3", "quoral1"), ("quoral3", "quoral3"), ("quoral2", "quoral1")]
        for service, (member, leader) in zip(itertools.cycle(DEPLOYED), itertools.cycle(kills)):
            self.deploy(service)
            yield "deployed " + service
            self.kill(member, leader)
            yield "killed %s %s" % ("leader" if member == leader else "follower", member)

    def sample(self, service):
        script = "cat /proc/1/status; echo Descriptors: $(ls /proc/1/fd | wc -l)"
        if service in MEMBERS:
            script += "; busybox wget -qO- %s/metrics" % METRICS
        text = docker("exec", self.container(service), "sh", "-ec", script)
        caches = re.findall(r'(?m)^quoral_memory_bytes\{use="(?:log|store)"\} (\S+)', text)
        allocated = re.findall(r"(?m)^quoral_memory_used_bytes (\S+)", text)
        rss, descriptors = (int(re.search(name + r":\s+(\d+)", text)[1]) for name in ("RssAnon", "Descriptors"))
        assert descriptors > 0 and len(caches + allocated) == 3 * (service in MEMBERS), text
        return Sample(rss, descriptors, *(int(sum(map(float, values))) // 1024 for values in (caches, allocated)))

    def finish(self):
        """Stops the writer, and returns the cluster's history as (number, revision)."""
        self.wait_for_progress()
        docker("kill", self.container("write"))
        revision = json.loads(self.ctl("put", "/config/end", "end", "-w", "json"))["header"]["revision"]
        until("the subscribers have caught up", lambda: all(self.results(name, "end") for name in SUBSCRIBERS))
        for member in MEMBERS:  # a linearizable read waits until the member has that revision
            self.ctl("--endpoints=%s:2379" % member, "get", "/config/end")
        hashes = json.loads(self.ctl("endpoint", "hashkv", "--cluster", "--rev=%d" % revision, "-w", "json"))
        assert len(hashes) == len(MEMBERS) and len({each["HashKV"]["hash"] for each in hashes}) == 1, hashes
        return parse(docker("exec", self.container("subscriber"), "python3", "soak.py", "watch"), "change")

    def failed_calls(self):
        def has_failed(line):
            return "finished job" not in line

        # On a busy machine, the guide's caller needs more than its two seconds to start.
        lines = itertools.dropwhile(has_failed, self.output("caller").splitlines())
        return self.results("client", "failed") + [("worker", line) for line in lines if has_failed(line)]


def parse(output, kind):
    return [tuple(json.loads(line)[1:]) for line in output.splitlines() if line.startswith('["%s"' % kind)]


def compare_with_history(history, acknowledged, received):
    """Returns the cases of each kind of fault. `received` has each subscriber's changes."""
    counts = collections.Counter(number for number, _ in history)
    return {"lost writes": sorted(set(acknowledged) - set(history)),
            "doubled writes": [number for number, count in counts.items() if count > 1],
            "gaps": [(name, each) for name, seen in received.items() for each in sorted(set(history) ^ set(seen))],
            "repeated or reordered changes": [(name, after) for name, seen in received.items()
                                              for before, after in zip(seen, seen[1:]) if after[1] <= before[1]]}


def growth(samples):
    """Returns the resident KiB, the allocated KiB and the descriptors gained between the third and the last quarter.

    The memtable and the log's cache have bounds, but reach them only late in the run, so they do not count. After they
    have shrunk, a member may keep their pages or return them, so only the peaks of resident memory are comparable.
    Returned pages can hide a leak below that peak, which the allocated memory still shows. A bridge has no caches.
    """
    resident, descriptors, caches, allocated = zip(*samples)
    if any(caches):
        resident = list(map(operator.sub, itertools.accumulate(resident, max), itertools.accumulate(caches, max)))
    quarter = len(samples) // 4
    return [statistics.median(values[-quarter:]) - statistics.median(values[-2 * quarter:-quarter])
            for values in (resident, list(map(operator.sub, allocated, caches)), descriptors)]


def find_leaks(series):
    for name in LONG_LIVED:
        resident, allocated, descriptors = growth(series[name])
        print("%s gained %d resident KiB, %d allocated KiB and %d descriptors in the last quarter"
              % (name, resident, allocated, descriptors))
        bound = MEMBER_GROWTH_KIB if name in MEMBERS else BRIDGE_GROWTH_KIB
        if max(resident, allocated) > bound or descriptors > DESCRIPTOR_GROWTH:
            yield name


def run_steps(soak, minutes):
    """Prints and returns each service's samples."""
    series, start = collections.defaultdict(list), time.monotonic()
    print("\nRssAnon in KiB/descriptors; `caches` is the part of quoral1's memory that its store and log hold,")
    print("and `allocated` is all that it has allocated")
    print("minute" + "".join("%11s" % name for name in ["caches", "allocated", *SAMPLED]))
    for number, step in enumerate(itertools.chain(["started"], soak.steps())):
        time.sleep(max(0, start + number * STEP_S - time.monotonic()))
        for name in SAMPLED:
            series[name].append(soak.sample(name))
        minute = (time.monotonic() - start) / 60
        cells = "".join("%7d/%-3d" % series[name][-1][:2] for name in SAMPLED)
        print("%6.1f%11d%11d%s  %s %s" % (minute, *series["quoral1"][-1][2:], cells, time.strftime("%T"), step),
              flush=True)
        if minute >= minutes:
            return series


@pytest.mark.hunt
@pytest.mark.soak
@pytest.mark.timeout(0)  # each command has its own
def test_project_runs_without_losses_or_leaks(build, directory):
    if "QUORAL_SOAK_MINUTES" not in os.environ:
        pytest.skip("runs only in ./dev hunt soak")
    minutes = float(os.environ["QUORAL_SOAK_MINUTES"])
    soak = Soak(build, docker_engine.usable_compose("the container guide's project"), directory)
    soak.add_programs()
    soak.start()
    series = run_steps(soak, minutes)
    history = soak.finish()

    print("successful writes and calls:", soak.successes())
    print("slowest call: %s, %.2f s" % max(soak.results("client", "replied"), key=lambda reply: reply[1]))
    print("writes with an unknown outcome, which a killed member may cause:", len(soak.results("write", "unknown")))
    faults = compare_with_history(history, soak.results("write", "acknowledged"),
                                  {name: soak.results(name, "change") for name in SUBSCRIBERS})
    faults.update({"refused writes": soak.results("write", "refused"), "failed calls": soak.failed_calls()})
    if len(series["quoral1"]) >= SAMPLES_MIN:
        faults["processes that keep growing"] = list(find_leaks(series))
    else:
        print("growth was NOT checked, because that needs %d samples" % SAMPLES_MIN)
    for kind, cases in faults.items():
        print("%s: %d" % (kind, len(cases)), *cases[:20])
    assert not [kind for kind, cases in faults.items() if cases]


def test_each_kind_of_fault_is_counted():
    history = [(0, 2), (1, 3), (1, 4)]
    assert compare_with_history(history, [(0, 2), (2, 5)], {"a": history, "b": [(0, 2), (1, 4), (1, 4)]}) == {
        "lost writes": [(2, 5)], "doubled writes": [1], "gaps": [("b", (1, 3))],
        "repeated or reordered changes": [("b", (1, 4))]}


def test_a_leak_is_told_from_a_cache_that_fills_and_empties():
    minutes = range(60)
    series = {"quoral1": [Sample(9000 + 300 * min(n, 44), 50, 300 * (n % 45), 8000 + 300 * (n % 45)) for n in minutes],
              "client": [Sample(2000 + 20 * n, 20, 0) for n in minutes],
              "steady-rep": [Sample(2000, 20 + n // 2, 0) for n in minutes],
              "steady-web": [Sample(2000 + 100 * min(n, 20), 20 + n % 3, 0) for n in minutes]}
    assert list(find_leaks(series)) == ["client", "steady-rep"]


@pytest.mark.parametrize("leak, leaking", [(0, []), (100, ["quoral1"])])
def test_a_leak_is_told_from_a_cache_whose_pages_were_returned(leak, leaking):
    caches = [300 * n if n < 28 else 100 * (n - 28) for n in range(60)]
    series = {name: [Sample(2000, 20, 0)] * 60 for name in LONG_LIVED}
    series["quoral1"] = [Sample(9000 + cache + leak * n, 50, cache, 8000 + cache + leak * n)
                         for n, cache in enumerate(caches)]
    assert list(find_leaks(series)) == leaking


def test_an_early_peak_does_not_hide_the_leak_of_a_bridge():
    series = {name: [Sample(2000, 20, 0)] * 60 for name in LONG_LIVED}
    series["client"] = [Sample(5000 if n == 1 else 2000 + 20 * n, 20, 0) for n in range(60)]
    assert list(find_leaks(series)) == ["client"]
