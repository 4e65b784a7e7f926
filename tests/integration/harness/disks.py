"""File systems for tests: a small tmpfs that can fill up, and a loop-mounted image that can be slowed down or
lose power.

They are mounted in a private mount namespace, so a test that uses them must be marked `isolated`.
"""

import fcntl
import os
import pathlib
import struct
import subprocess

from harness import resources, support

MIB = 1 << 20
IMAGE_BYTES = 2 << 30  # sparse
FILE_SYSTEMS = {
    "ext4": (["mkfs.ext4", "-q", "-F"], "loop"),
    "xfs": (["mkfs.xfs", "-q", "-f"], "loop,nouuid"),
    "btrfs": (["mkfs.btrfs", "-q", "-f"], "loop,commit=300"),  # no background commit while the image is copied
}
# EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN, with the flag that flushes neither data nor the journal
SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2

_has_own_mounts = False


def run(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, "%s: %s" % (" ".join(command), done.stdout.strip())


def need_mounts():
    """Enters a private mount namespace, or skips the test if it cannot."""
    global _has_own_mounts
    support.need_root("mounting file systems")
    if not _has_own_mounts:
        try:
            support.own_mounts()
        except PermissionError as error:
            support.missing("cannot create a mount namespace: %s" % error)
        _has_own_mounts = True


def tmpfs(directory, size, options=""):
    """Mounts a tmpfs of `size` bytes under the directory, and returns its path."""
    need_mounts()
    mount_point = os.path.join(directory, "tmpfs")
    os.mkdir(mount_point)
    run("mount", "-t", "tmpfs", "-o", ",".join(filter(None, ["size=%d" % size, options])), "tmpfs", mount_point)
    resources.defer(run, "umount", "--lazy", mount_point)
    return mount_point


def free_bytes(path):
    stat = os.statvfs(path)
    return stat.f_bavail * stat.f_frsize


def add_ballast(mount_point, leave, name="ballast"):
    """Creates a file that leaves only `leave` bytes free, and returns its path."""
    path = os.path.join(mount_point, name)
    with open(path, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, max(free_bytes(mount_point) - leave, 4096))
    return path


def server_on(mount_point, directory, binary, extra=(), label="member"):
    """A member, not yet started, whose data is on this file system. Its log is in `directory`."""
    server = support.Server(binary, os.path.join(mount_point, label), extra=extra, label=label)
    server.log_path = os.path.join(directory, label + ".log")
    return server


class Disk:
    """A file system in an image file. cut() simulates a power cut: it discards what has not been synced."""

    def __init__(self, directory, kind):
        self.kind = kind
        self.mkfs, self.options = FILE_SYSTEMS[kind]
        need_mounts()
        if not os.path.exists("/dev/loop-control"):
            support.skip("loop devices are not available")
        support.need_programs(self.mkfs[0])
        self.image = os.path.join(directory, kind + ".img")
        self.mount_point = os.path.join(directory, kind)
        self.mounted = False
        os.mkdir(self.mount_point)
        with open(self.image, "wb") as f:
            f.truncate(IMAGE_BYTES)
        run(*self.mkfs, self.image)
        resources.defer(self.unmount)

    def mount(self):
        run("mount", "-t", self.kind, "-o", self.options, self.image, self.mount_point)
        self.mounted = True

    def unmount(self):
        if self.mounted:
            run("umount", self.mount_point)
            self.mounted = False

    def cut(self):
        """Shuts the file system down, as xfstests does, and mounts it again.

        Btrfs has no such ioctl, so its image is copied while mounted. That is safe only because it never overwrites
        data in place: on ext4 or XFS, writeback during the copy could produce a state that no power cut can.
        """
        if self.kind == "btrfs":
            copy = self.image + ".copy"
            run("cp", "--sparse=always", self.image, copy)
            self.unmount()  # this flushes the rest into the old image, which is then discarded
            os.rename(copy, self.image)
        else:
            root = os.open(self.mount_point, os.O_RDONLY)
            try:
                fcntl.ioctl(root, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
            finally:
                os.close(root)
            self.unmount()
        self.mount()


def device_of(image):
    """major:minor of the loop device."""
    return subprocess.run(["losetup", "-n", "-O", "MAJ:MIN", "-j", image], check=True, stdout=subprocess.PIPE,
                          text=True).stdout.strip()


class Throttle:
    """A control group whose processes can be slowed down when they write to one device."""

    NAME = "quoral-test-%d"

    def __init__(self, device):
        if self.why_not():
            support.skip(self.why_not())
        self.device = device
        name = self.NAME % os.getpid()
        self.first = os.path.isdir("/sys/fs/cgroup/blkio")
        self.path = "/sys/fs/cgroup/blkio/" + name if self.first else "/sys/fs/cgroup/" + name
        try:
            os.mkdir(self.path)
        except OSError as error:
            support.skip("cannot create a control group: %s" % error)
        resources.defer(self.remove)

    @staticmethod
    def why_not():
        if os.path.exists("/sys/fs/cgroup/blkio/blkio.throttle.write_iops_device"):
            return None
        try:
            with open("/sys/fs/cgroup/cgroup.subtree_control", encoding="ascii") as f:
                if "io" in f.read().split():
                    return None
        except OSError:
            pass
        return "no control group that limits writes (blkio.throttle, or io in /sys/fs/cgroup/cgroup.subtree_control)"

    def put(self, name, text):
        with open(os.path.join(self.path, name), "w", encoding="ascii") as f:
            f.write(text)

    def join(self):
        """For the child that is to be slow."""
        self.put("cgroup.procs", str(os.getpid()))

    def limit(self, iops=None, bps=None):
        """Writes, or bytes, per second; None is no limit."""
        if self.first:
            self.put("blkio.throttle.write_iops_device", "%s %d" % (self.device, iops or 0))
            self.put("blkio.throttle.write_bps_device", "%s %d" % (self.device, bps or 0))
        else:
            self.put("io.max", "%s wiops=%s wbps=%s" % (self.device, iops or "max", bps or "max"))

    def remove(self):
        processes = pathlib.Path(self.path, "cgroup.procs")
        support.wait_until("the control group is empty", lambda: not processes.read_text("ascii").split())
        os.rmdir(self.path)
