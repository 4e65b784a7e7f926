"""Selects the files that the linters check."""
import os
import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]
# ./dev check sets this.
ONLY_CHANGED = bool(os.environ.get("QUORAL_LINT_CHANGED"))


def git_names(command: str, *arguments: str) -> set[str] | None:
    """Returns the file names that a git command prints, or None if it fails."""
    try:
        done = subprocess.run(["git", command, "-z", *arguments], cwd=ROOT, capture_output=True, text=True, check=True)
    except (OSError, subprocess.CalledProcessError):
        return None
    return set(done.stdout.split("\0")) - {""}


def changed_files() -> set[str]:
    """Returns the files with changes that are not upstream yet, committed or not. Outside git, there are none."""
    for base in "@{upstream}", "origin/HEAD", "main", "HEAD":
        names = git_names("diff", "--name-only", "--relative", "--merge-base", base, "--")
        if names is not None:
            return names | (git_names("ls-files", "--others", "--exclude-standard") or set())
    return set()


def all_files() -> set[str]:
    names = git_names("ls-files", "--cached", "--others", "--exclude-standard")
    if names:
        return names
    folders = [path for path in ROOT.iterdir() if path.is_dir() and path.name not in ("build", "data")]
    paths = [*ROOT.iterdir(), *(path for folder in folders for path in folder.rglob("*"))]
    return {str(path.relative_to(ROOT)) for path in paths}


def source_files(*suffixes: str, only_changed: bool = ONLY_CHANGED) -> list[str]:
    """Returns the files with these suffixes, committed or not. Names are relative to ROOT."""
    names = changed_files() if only_changed else all_files()
    return sorted(name for name in names if name.endswith(suffixes) and (ROOT / name).is_file())


def newer_files(*suffixes: str, only_changed: bool = ONLY_CHANGED) -> list[str]:
    """Like source_files, but without those in older.txt, which predate the linters and are left as they are."""
    older = set((ROOT / "tests/tidy/older.txt").read_text(encoding="utf-8").split())
    return [name for name in source_files(*suffixes, only_changed=only_changed) if name not in older]
