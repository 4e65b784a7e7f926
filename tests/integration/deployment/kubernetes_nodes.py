"""Replaces the scheduler and the kubelets: runs the pods of a real API server as processes, and reports their state.

A pod has its own address and root directory, and the user, volumes, environment and readiness probe of its
specification. Its image is this machine's /usr plus some programs. A container that exits is not restarted.
"""

import base64
import http.client
import json
import os
import pathlib
import re
import shlex
import signal
import ssl
import time

from deployment.kubernetes_dns import Dns
from deployment.test_kubernetes import Pod
from harness import netns, resources, support

NODES = 6
SYNC_S = 0.5


def api(path, method="GET", body=None):
    """Returns the API server's response, or None if the object is missing or has changed meanwhile."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection("127.0.0.1", 6443, context=context)
    connection.request(method, path, body and json.dumps(body),
                       {"Authorization": "Bearer word", "Content-Type": "application/json"})
    response = connection.getresponse()
    content = json.load(response)
    connection.close()
    assert response.status < 300 or response.status in (404, 409), content
    return content if response.status < 300 else None


def path_of(pod, kind="pods", name=None):
    """The API path of a pod, or of another object in its namespace."""
    return "/api/v1/namespaces/%s/%s/%s" % (pod["metadata"]["namespace"], kind, name or pod["metadata"]["name"])


def expand(text, variables):
    return re.sub(r"\$\((\w+)\)", lambda match: variables.get(match[1], match[0]), text)


class Container(Pod):
    """A pod's only container. The script `self.enter` runs any command in it."""

    def __init__(self, pod, node, programs, volumes, directory):
        self.pod, self.spec = pod, pod["spec"]["containers"][0]
        name = pod["metadata"]["name"]
        self.enter = pathlib.Path(directory, "enter-" + name)
        variables = self.environment(node.address)
        command = [expand(word, variables) for word in self.spec.get("command", ["entrypoint"]) + self.spec["args"]]
        super().__init__(name, node, ["setsid", str(self.enter), *command], {}, directory)
        mounts = {path: path for path in ("/usr", "/dev", "/proc")}
        mounts.update({"/programs/" + os.path.basename(program): program for program in programs})
        mounts.update({mount["mountPath"]: volumes[mount["name"]] for mount in self.spec["volumeMounts"]})
        self.write_script(self.make_root(pathlib.Path(directory, pod["metadata"]["uid"]), mounts), mounts, variables)
        self.probe = self.spec.get("readinessProbe", {})
        self.probe_due = time.monotonic() + self.probe.get("initialDelaySeconds", 0)
        self.failures_left = 0

    def environment(self, address):
        variables = {"PATH": "/programs:/usr/bin"}
        for source in self.spec.get("envFrom", []):
            variables.update(api(path_of(self.pod, "configmaps", source["configMapRef"]["name"]))["data"])
        fields = {"status.podIP": address, **{"metadata." + key: value for key, value in self.pod["metadata"].items()}}
        for item in self.spec["env"]:
            variables[item["name"]] = (expand(item["value"], variables) if "value" in item
                                       else fields[item["valueFrom"]["fieldRef"]["fieldPath"]])
        return variables

    def make_root(self, root, mounts):
        (root / "etc").mkdir(parents=True)
        (root / "programs").mkdir()
        for name in ("bin", "lib", "lib64"):
            (root / name).symlink_to("usr/" + name)
        for target, source in mounts.items():
            if os.path.isdir(source):
                (root / target[1:]).mkdir(parents=True)
            else:
                (root / target[1:]).touch()
        (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
        (root / "etc/nsswitch.conf").write_text("hosts: files dns\n")
        (root / "etc/resolv.conf").write_text(
            "nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n" % (
                netns.HUB, self.pod["metadata"]["namespace"]))
        return root

    def write_script(self, root, mounts, variables):
        user = self.pod["spec"]["securityContext"]
        steps = [["mount", "--rbind", str(source), str(root) + target] for target, source in mounts.items()]
        steps.append(["exec", "chroot", str(root), "setpriv", "--reuid=%d" % user["runAsUser"],
                      "--regid=%d" % user["runAsGroup"], "--groups=%d" % user["fsGroup"], "--pdeathsig=KILL",
                      "env", "-i", *("%s=%s" % item for item in variables.items())])
        self.enter.write_text('#!/bin/sh\nexec nsenter --net=/proc/%d/fd/%d unshare --mount sh -ec %s sh "$@"\n' % (
            os.getpid(), self.node.namespace, shlex.quote("\n".join(map(shlex.join, steps)) + ' "$@"')))
        self.enter.chmod(0o755)

    def is_ready(self):
        if not self.process or self.process.poll() is not None:
            return False
        if self.probe and time.monotonic() >= self.probe_due:
            self.probe_due = time.monotonic() + self.probe["periodSeconds"]
            self.failures_left = self.probe["failureThreshold"] if self.passes_probe() else self.failures_left - 1
        return not self.probe or self.failures_left > 0

    def passes_probe(self):
        action = self.probe["httpGet"]
        port = next(port["containerPort"] for port in self.spec["ports"] if port["name"] == action["port"])
        connection = http.client.HTTPConnection(self.node.address, port, timeout=self.probe["timeoutSeconds"])
        try:
            connection.request("GET", action["path"])
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()

    def remove(self):
        """Stops all of the container's processes. Packets to its address are lost from then on."""
        if self.process and self.process.poll() is None:
            self.process.terminate()
            os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOWAIT)
            os.killpg(self.process.pid, signal.SIGKILL)
        self.kill()
        self.node.run("ip", "link", "set", "eth0", "down")


class Nodes:
    """All nodes. The test calls sync() for as long as it waits for anything."""

    def __init__(self, network, directory, images):
        self.network, self.directory, self.images = network, directory, images  # repository -> programs
        network.add_node()  # creates the hub
        self.dns = Dns()
        self.containers = {}  # by the pod's UID
        self.after_stop = lambda: None
        resources.defer(lambda: [container.remove() for container in self.containers.values()])
        for number in range(NODES):
            api("/api/v1/nodes", "POST", {"metadata": {"name": "node-%d" % number}})

    def sync(self):
        pods = api("/api/v1/pods")["items"]
        for pod in pods:
            if "deletionTimestamp" in pod["metadata"]:
                self.delete(pod)
            elif pod["metadata"]["uid"] in self.containers:
                self.report(pod)
            elif (volumes := self.volumes(pod)) is None:
                continue
            elif "nodeName" in pod["spec"]:
                self.start(pod, volumes)
            else:
                self.schedule(pod, pods)
        self.dns.publish(api("/apis/discovery.k8s.io/v1/endpointslices")["items"])

    def wait_until(self, what, condition):
        return support.wait_until(what, lambda: self.sync() or condition(), 600, SYNC_S)

    @staticmethod
    def schedule(pod, pods):
        taken = [other["spec"].get("nodeName") for other in pods]
        names = [node["metadata"]["name"] for node in api("/api/v1/nodes")["items"]
                 if not node["spec"].get("unschedulable")]
        pod["spec"]["nodeName"] = min(names, key=taken.count)
        api(path_of(pod) + "/binding", "POST", {"metadata": {key: pod["metadata"][key] for key in ("name", "uid")},
                                                "target": {"name": pod["spec"]["nodeName"]}})

    def volumes(self, pod):
        """Returns the directories of the pod's volumes, or None if a claim or a secret is missing."""
        found = {}
        for volume in pod["spec"]["volumes"]:
            source = api(path_of(pod, "secrets", volume["secret"]["secretName"]) if "secret" in volume else
                         path_of(pod, "persistentvolumeclaims", volume["persistentVolumeClaim"]["claimName"]))
            if not source or "deletionTimestamp" in source["metadata"]:
                return None
            directory = found[volume["name"]] = pathlib.Path(self.directory, source["metadata"]["uid"])
            if not directory.exists():
                directory.mkdir()
                os.chown(directory, 0, pod["spec"]["securityContext"]["fsGroup"])
                directory.chmod(0o2750 if "secret" in volume else 0o2770)
                for name, content in source.get("data", {}).items():
                    (directory / (".." + name)).write_bytes(base64.b64decode(content))
                    (directory / (".." + name)).chmod(volume["secret"]["defaultMode"])
                    (directory / name).symlink_to(".." + name)
        return found

    def start(self, pod, volumes):
        """A pod gets an address even if its image cannot be pulled."""
        programs = self.images.get(pod["spec"]["containers"][0]["image"].split(":")[0], [])
        container = Container(pod, self.network.add_node(), programs, volumes, self.directory)
        self.containers[pod["metadata"]["uid"]] = container
        self.dns.nodes[container.node.address] = pod["spec"]["nodeName"]
        if programs:
            container.start()
        self.report(pod)

    def report(self, pod):
        container = self.containers[pod["metadata"]["uid"]]
        ready = str(container.is_ready())
        if not any((each["type"], each["status"]) == ("Ready", ready) for each in pod["status"].get("conditions", [])):
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            pod["status"].update(phase="Running" if container.process else "Pending", podIP=container.node.address,
                                 conditions=[{"type": "Ready", "status": ready, "lastTransitionTime": now}])
            api(path_of(pod) + "/status", "PUT", pod)

    def delete(self, pod):
        uid = pod["metadata"]["uid"]
        if uid in self.containers:
            self.containers.pop(uid).remove()
            self.after_stop()
        api(path_of(pod), "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})

    def container(self, prefix):
        return self.wait_until(prefix + " runs", lambda: next(
            (each for each in self.containers.values() if each.name.startswith(prefix)), None))
