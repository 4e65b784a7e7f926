#!/usr/bin/env python3
"""Runs one of the linters eslint, tsc, shellcheck and go (vet) on its files. Files listed in older.txt are skipped."""
import os
import re
import subprocess
import sys

from files import ROOT, newer_files

SKIPPED = 77


def run(command: list[str], directory: str = ".", **variables: str) -> int:
    return subprocess.run(command, cwd=ROOT / directory, env=dict(os.environ, **variables), check=False).returncode


def eslint() -> int:
    files = newer_files(".js", ".mjs")
    print(f"{len(files)} files", flush=True)
    # Only Debian's own Node.js finds the packaged modules without NODE_PATH.
    return run(["eslint", "--format=unix", *files], NODE_PATH="/usr/share/nodejs") if files else 0


def tsc() -> int:
    """Checks the JSDoc types of the console."""
    console = "actors/gateway/web/console"
    is_selected = any(name.startswith(console) for name in newer_files(".js", ".json"))
    return run(["tsc", "--project", console + "/jsconfig.json"]) if is_selected else 0


def is_shell(name: str) -> bool:
    with open(ROOT / name, "rb") as file:
        return name.endswith(".sh") or bool(re.match(rb"#!.*\b(ba)?sh\b", file.readline(100)))


def shellcheck() -> int:
    files = [name for name in newer_files("") if is_shell(name)]
    print(f"{len(files)} files", flush=True)
    # SC2016 objects to variables in single quotes, which is how a script passes them to another shell.
    flags = ["--external-sources", "--source-path=SCRIPTDIR", "--exclude=SC2016"]
    return run(["shellcheck", *flags, *files]) if files else 0


def go_vet() -> int:
    """Checks each program. The other Go files only pin versions."""
    folders = sorted({os.path.dirname(name) for name in newer_files(".go")
                      if "\npackage main\n" in "\n" + (ROOT / name).read_text(encoding="utf-8")
                      and not name.startswith("tests/kubernetes/")})  # Kubernetes' packages take minutes to compile
    if run(["tests/need_go", "go vet"]) == SKIPPED:
        return SKIPPED
    print(f"{len(folders)} programs", flush=True)
    failures = 0
    for folder in folders:
        # The files are named, because an example shares its folder with C files. The flags match
        # tests/reference/frameworks/build, so that its compiled packages are reused.
        files = sorted(path.name for path in (ROOT / folder).glob("*.go"))
        failures |= run(["go", "vet", "-trimpath", "-tags=no_k8s", *files], folder, GOTOOLCHAIN="local",
                        CGO_ENABLED="0" if folder.startswith("tests/reference") else "1")
    return failures


if __name__ == "__main__":
    sys.exit({"eslint": eslint, "tsc": tsc, "shellcheck": shellcheck, "go": go_vet}[sys.argv[1]]())
