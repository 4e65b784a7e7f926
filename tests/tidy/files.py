"""Selects the files that the linters check."""
import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]


def newer_files(*suffixes: str) -> list[str]:
    """Returns the source files with these suffixes, committed or not, except those listed in older.txt.

    The files in older.txt predate the linters and are left as they are. Names are relative to ROOT.
    """
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "-z"]
    try:
        names = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.split("\0")
    except (OSError, subprocess.CalledProcessError):
        names = []
    if not any(names):  # not a git checkout
        folders = [path for path in ROOT.iterdir() if path.is_dir() and path.name not in ("build", "data")]
        paths = [*ROOT.iterdir(), *(path for folder in folders for path in folder.rglob("*"))]
        names = [str(path.relative_to(ROOT)) for path in paths]
    older = set((ROOT / "tests/tidy/older.txt").read_text(encoding="utf-8").split())
    return sorted(name for name in set(names) - older if name.endswith(suffixes) and (ROOT / name).is_file())
