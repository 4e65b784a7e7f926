#!/usr/bin/python3
"""Writes the archives that every node imports: images.py DIRECTORY [IMAGE=TAG,...]...

Each IMAGE of Docker's becomes registry.example/quoral:TAG. It is renamed in the archive, so Docker gets no such tag.
"""

import hashlib
import io
import json
import pathlib
import subprocess
import sys
import tarfile

PAUSE = b"""
#include <signal.h>
#include <unistd.h>
int main(void)
{
    signal(SIGTERM, _exit);
    signal(SIGCHLD, SIG_IGN);
    for (;;) pause();
}
"""


def pack(files):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o755
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def pause_image(program):
    """The image that holds a pod's namespaces."""
    subprocess.run(["cc", "-Os", "-s", "-static", "-x", "c", "-o", program, "-"], input=PAUSE, check=True)
    layer = pack({"pause": program.read_bytes()})
    config = {"architecture": subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip(),
              "os": "linux", "config": {"Entrypoint": ["/pause"], "User": "65535:65535"},
              "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer).hexdigest()]}}
    manifest = [{"Config": "config.json", "RepoTags": ["registry.example/pause:1"], "Layers": ["layer.tar"]}]
    return pack({"layer.tar": layer, "config.json": json.dumps(config).encode(),
                 "manifest.json": json.dumps(manifest).encode()})


def renamed(image, tags):
    with tarfile.open(fileobj=io.BytesIO(subprocess.check_output(["docker", "save", image]))) as saved:
        manifest = json.load(saved.extractfile("manifest.json"))[0]
        files = {name: saved.extractfile(name).read() for name in [manifest["Config"], *manifest["Layers"]]}
    manifest["RepoTags"] = ["registry.example/quoral:" + tag for tag in tags.split(",")]
    return pack({**files, "manifest.json": json.dumps([manifest]).encode()})


def main(directory, images):
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "pause.tar").write_bytes(pause_image(directory / "pause"))
    for number, image in enumerate(images):
        (directory / f"{number}.tar").write_bytes(renamed(*image.split("=")))


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]), sys.argv[2:])
