"""Runs the JSON gateway commands in docs/reference/http.md verbatim, except for the address."""

import json
import os
import re
import subprocess

from harness import support

PAGE = os.path.join(support.ROOT, "docs", "reference", "http.md")
PRINTED = "127.0.0.1:2379"
END = "== end of a command =="


def commands():
    """Returns the commands in the section's shell blocks. An indented line continues the previous command."""
    with open(PAGE, encoding="utf-8") as file:
        section = file.read().split("\n## JSON gateway\n")[1].split("\n## ")[0]
    blocks = "".join(re.findall(r"```sh\n(.*?)```", section, re.S))
    return [command for command in re.split(r"\n(?! )", blocks) if command and not command.startswith("#")]


def script(lines, target):
    """Builds a script from these commands. Streams never end, so only their first line is read."""
    for line in lines:
        line = line.replace(PRINTED, target).replace("curl ", "curl -sS ")
        yield "head -n 1 < <(%s 2>/dev/null)" % line if " -N " in line else line
        yield "echo; echo '%s'" % END


def test_documented_gateway_commands_succeed(member):
    support.need_programs("curl", "jq")
    lines = commands()
    printed = subprocess.run(["bash", "-c", "\n".join(script(lines, member.target))], stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, text=True, check=True).stdout
    answers = printed.split(END)[:-1]
    assert len(answers) == len(lines) >= 30
    for line, answer in zip(lines, answers):
        if not line.startswith("token="):
            assert answer.strip().startswith("{") and "code" not in json.loads(answer), line
