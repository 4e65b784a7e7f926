"""Runs the commands in docs/reference/http.md verbatim, except for the address. test_http_events.py runs the rest."""

import json
import os
import re
import subprocess

from harness import support
from web.gateway import post

PAGE = os.path.join(support.ROOT, "docs", "reference", "http.md")
PRINTED = "127.0.0.1:2379"
END = "== end of a command =="


def commands(heading):
    """Returns the commands in the section's shell blocks. An indented line continues the previous command."""
    with open(PAGE, encoding="utf-8") as file:
        section = file.read().split("# %s\n" % heading)[1].split("\n##")[0]
    blocks = "".join(re.findall(r"```sh\n(.*?)```", section, re.S))
    return [command for command in re.split(r"\n(?! )", blocks) if command and not command.startswith("#")]


def script(lines, target):
    """Builds a script from these commands. Streams never end, so only their first line is read."""
    for line in lines:
        line = line.replace(PRINTED, target).replace("curl ", "curl -sS ")
        yield "head -n 1 < <(%s 2>/dev/null)" % line if " -N " in line else line
        yield "echo; echo '%s'" % END


def run(heading, member):
    """Runs a section's commands, checks that each succeeds, and returns the responses."""
    support.need_programs("curl", "jq")
    lines = commands(heading)
    printed = subprocess.run(["bash", "-c", "\n".join(script(lines, member.target))], stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, text=True, check=True).stdout
    answers = printed.split(END)[:-1]
    assert len(answers) == len(lines) > 0
    responses = [json.loads(answer) for line, answer in zip(lines, answers) if not line.startswith("token=")]
    assert not [response for response in responses if "code" in response or "error" in response]
    return responses


def test_documented_gateway_commands_succeed(member):
    assert len(run("JSON gateway", member)) >= 9
    assert run("Services", member)[0]["matches"] == 0
    post(member, "auth/user/add", {"name": "root", "password": "secret"})
    post(member, "auth/user/grant", {"user": "root", "role": "root"})
    post(member, "auth/enable", {})
    assert run("Authentication", member)[0]["kvs"][0]["value"] == "YmF6"  # the restored value
