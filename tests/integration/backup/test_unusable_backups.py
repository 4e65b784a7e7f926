"""Every command that reads a backup says when the file is compressed, an archive, truncated or empty."""

import bz2
import gzip
import io
import lzma
import os
import tarfile
import zipfile
from pathlib import Path

import pytest

from harness import stores
from harness.client import Ctl


def tar_of(content):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        info = tarfile.TarInfo("backup.db")
        info.size = len(content)
        archive.addfile(info, io.BytesIO(content))
    return out.getvalue()


def zip_of(content):
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        archive.writestr("backup.db", content)
    return out.getvalue()


@pytest.mark.parametrize("source", ["quoral", "etcd"])
def test_cause_is_named(build, member, directory, source):
    path = Path(stores.save(member if source == "quoral" else stores.start_etcd(directory), directory + "/backup.db"))
    content = path.read_bytes()
    restore = [build.utl, "snapshot", "restore", "--data-dir", directory + "/restored"]
    readers = [[build.utl, "snapshot", "status"], [build.utl, "hashkv"],
               Ctl(build.ctl, member).command + ["restore", "--prefix=a/", "--from"]]
    cases = {
        "is empty": b"",
        "is truncated after 8224 of %d bytes" % (len(content) - 32): content[:8224],
        "is compressed with gzip": gzip.compress(content),
        "is compressed with bzip2": bz2.compress(content),
        "is compressed with xz": lzma.compress(content, preset=0),
        "is compressed with zstd": b"\x28\xb5\x2f\xfd" + content,
        "is compressed with lz4": b"\x04\x22\x4d\x18" + content,
        "is a tar archive": tar_of(content),
        "is a zip archive": zip_of(content),
    }
    for cause, damaged in cases.items():
        path.write_bytes(damaged)
        for command in readers + [restore, restore + ["--skip-hash-check"], [build.utl, "verify"]]:
            assert "%s %s" % (path, cause) in stores.run(*command, str(path), code=1).stderr
    assert not os.path.exists(directory + "/restored")

    path.write_bytes(content[:-1])
    for command, code in [(reader, 0) for reader in readers[1:]] + [(readers[0], 1), (restore, 1)]:
        assert "truncated inside its checksum" in stores.run(*command, str(path), code=code).stderr
    path.write_bytes(content[:-32])
    done = stores.run(*readers[0], str(path), code=int(source == "quoral"))  # etcd's database has none
    assert ("does not end with a checksum" in done.stderr) == (not done.stdout) == (source == "quoral")
    path.write_bytes(content + b"appended")
    assert "does not end with a checksum" in stores.run(*readers[0], str(path), code=1).stderr
    path.write_bytes(content)
    assert not stores.run(*readers[0], str(path)).stderr


def test_status_accepts_the_database_of_an_etcd_that_was_restored_from_quoral(build, member, directory):
    stores.etcd_from(stores.save(member, directory + "/backup.db"), directory).stop()
    for path in ("/restored-etcd", "/restored-etcd/member/snap/db"):
        assert not stores.run(build.utl, "snapshot", "status", directory + path).stderr


def test_status_finds_a_flipped_bit_in_a_value(build, member, client, directory):
    client.put("key", "precious")
    path = Path(stores.save(member, directory + "/backup.db"))
    path.write_bytes(path.read_bytes().replace(b"precious", b"qrecious"))
    done = stores.run(build.utl, "snapshot", "status", str(path), code=1)
    assert "does not match its checksum" in done.stderr and not done.stdout
