"""The commands of docs/http.md for the JSON gateway, run as they stand there; only the address is the test's.

    http_docs.py --server build/release/quorald
"""

import json
import os
import re
import shutil
import subprocess
import sys

from harness import support

PAGE = os.path.join(support.ROOT, "docs", "http.md")
PRINTED = "127.0.0.1:2379"
END = "== end of a command =="


def commands():
    """Of the section's first block."""
    with open(PAGE, encoding="utf-8") as file:
        section = file.read().split("## The JSON gateway\n")[1]
    block = re.search(r"```sh\n(.*?)```", section, re.S)[1]
    return [line for line in block.splitlines() if line and not line.startswith("#")]


def script(lines, target):
    """Streams have no end: their first line is enough."""
    for line in lines:
        line = line.replace(PRINTED, target).replace("curl ", "curl -sS ")
        yield "head -n 1 < <(%s 2>/dev/null)" % line if " -N " in line else line
        yield "echo; echo '%s'" % END


def main():
    options = support.parse(support.arguments(__doc__.splitlines()[0]))
    if not shutil.which("jq"):
        support.skip("jq is not installed")
    lines = commands()
    directory = support.scratch("docs", in_memory=True)
    server = support.Server(options.server, directory + "/data").start()
    try:
        said = subprocess.run(["bash", "-c", "\n".join(script(lines, server.target))], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=5 * support.PATIENCE_S, check=True).stdout
    finally:
        server.stop()
    answers = said.split(END)[:-1]
    for line, answer in zip(lines, answers):
        if line.startswith("token="):
            continue
        if not answer.strip().startswith("{") or "code" in json.loads(answer):
            support.fail("%s\n%s" % (line, answer))
    if len(answers) != len(lines) or len(lines) < 30:
        support.fail("%d commands, and %d answers" % (len(lines), len(answers)))
    shutil.rmtree(directory)
    support.count("docs/http.md: %d commands" % len(lines))


if __name__ == "__main__":
    sys.exit(main())
