"""Control groups that limit a member's resources. Creating one usually needs root."""

import pathlib
import tempfile

from harness import resources

ROOT = pathlib.Path("/sys/fs/cgroup")
CPU_PERIOD_US = 100_000  # the default of Docker and Kubernetes


def find_parent(controller: str) -> tuple[pathlib.Path, int]:
    """Returns the directory in which to create a cgroup for this controller, and the cgroup version."""
    lines = [line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines()]
    paths = {name: path.lstrip("/") for _, names, path in lines for name in names.split(",")}
    if controller in paths:
        return ROOT / controller / paths[controller], 1
    # With cgroup v2, only the root may both contain processes and limit its children. So a new cgroup goes below the
    # nearest ancestor that has enabled the controller for its children.
    own = ROOT / paths.get("", "")
    for path in (own, *own.parents):
        if path.is_relative_to(ROOT) and controller in (path / "cgroup.subtree_control").read_text().split():
            return path, 2
    raise OSError(f"the {controller} controller is not enabled for the children of {own} or its ancestors")


class Cgroup:
    """A new cgroup. `wrapper` is the prefix that runs a command in it. Create it before the member, so that it is
    removed after the member has stopped."""

    def __init__(self, controller: str) -> None:
        parent, self.version = find_parent(controller)
        self.path = pathlib.Path(tempfile.mkdtemp(prefix="quoral-", dir=parent))
        resources.defer(self.path.rmdir)
        self.wrapper = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.path / "cgroup.procs")]


class CpuLimit(Cgroup):
    """Has the effect of `docker run --cpus`."""

    def __init__(self, cpus: float) -> None:
        super().__init__("cpu")
        (self.path / {1: "cpu.cfs_quota_us", 2: "cpu.max"}[self.version]).write_text(str(round(cpus * CPU_PERIOD_US)))

    def apply_to(self, server) -> None:
        """Takes effect at the server's next start."""
        command = server.command
        server.command = lambda: self.wrapper + command()
