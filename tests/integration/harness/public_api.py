"""The functions that libquoral declares in its headers and exports from its libraries."""

import glob
import os
import re
import subprocess

from harness import support


def run(*command, **more):
    """Returns the output of a command that must succeed."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, **more)
    if done.returncode != 0:
        support.fail("%s\nexited with %d:\n%s" % (" ".join(command), done.returncode, done.stdout))
    return done.stdout


def public_text(directory):
    """The text of quoral.h in that directory and of the headers that it includes, without comments."""
    text = ""
    for path in (os.path.join(directory, "quoral.h"), *glob.glob(os.path.join(directory, "quoral", "*.h"))):
        with open(path, encoding="utf-8") as header:
            text += re.sub(r"/\*.*?\*/", "", header.read(), flags=re.S)
    return text


def declared(directory):
    """The names of the functions that quoral.h declares, except inline ones and function types."""
    text = re.sub(r"static inline.*?^}", "", public_text(directory), flags=re.S | re.M)
    return {name for name in re.findall(r"\b(quoral_\w+)\(", text) if not name.endswith("_t")}


def shown(library, *flags):
    """The symbols that a library defines, according to nm with these flags."""
    return {line.split()[-1].split("@")[0] for line in run("nm", "--defined-only", *flags, library).splitlines()
            if len(line.split()) == 3}
