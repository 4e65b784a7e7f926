#!/usr/bin/env python3
"""Checks that the product's C files are formatted with clang-format."""
import subprocess
import sys

from files import ROOT, source_files

names = [name for name in source_files(".c", ".h") if not name.startswith("tests/")]
print(f"{len(names)} files")
if names:
    sys.exit(subprocess.run(["clang-format", "--dry-run", "-Werror", *names], cwd=ROOT, check=False).returncode)
