"""The steps of a guide's procedure, and the comparison of their real output with the output that the guide shows."""

import dataclasses
import os
import re
from collections.abc import Callable

from harness import manual, support


def outline(output: str) -> list[str]:
    """The lines without what differs between runs: order, alignment, figures, IDs, and who leads or reports."""
    output = re.sub(r"(?m)^(\S+ +)(leader|follower) .*", r"\1voter", output)
    output = re.sub(r"(?m)^db\d(, db\d)+:|^db\d:(?= alarm)| \(last seen .* ago\)", "", output)
    output = re.sub(r"(?<=age: )\d+m(?=\d)", "", output)
    output = re.sub(r"\b[0-9a-f]{4,}\b|(?<![a-z])\d[\d.]*( ?[kMG]?B\b|[mµ]?s\b)?", "#", output)
    return sorted(" ".join(line.split()) for line in output.splitlines() if line.strip("+-┌┬┐├┼┤└┴┘─ "))


@dataclasses.dataclass
class Step:
    heading: str
    code: str
    output: str = ""  # empty if the guide shows none

    def replace(self, placeholder: str, value: str) -> "Step":
        assert placeholder in self.code
        return dataclasses.replace(self, code=self.code.replace(placeholder, value))

    def healthy(self, *members: str) -> "Step":
        """The step with the output of a healthy cluster, which only the monitoring guide shows.

        `members` replace that guide's three: names for the overview, and URLs for the health check.
        """
        overview, health = steps("monitoring.md", "Check the cluster's status")
        shown, = (step.output for step, command in ((overview, "endpoint overview"), (health, "endpoint health"))
                  if command in self.code)
        if members:
            titles = shown.splitlines(keepends=True)[:-3]
            row = shown.splitlines(keepends=True)[-1].split(" ", 1)[1]
            shown = "".join(titles + [member + " " + row for member in members])
        return dataclasses.replace(self, output=shown)

    def shows(self, output: str) -> bool:
        """Whether the guide shows this output. An ellipsis stands for the rest of its line, and for other lines."""
        shown, real = outline(self.output), outline(output)
        if "…" not in self.output:
            return shown == real
        return all(any(line.startswith(start.removesuffix("…")) for line in real) for start in shown)

    def check(self, run: Callable[[str], str]) -> str:
        """Repeats the step until it prints what the guide shows, and returns that output."""
        def attempt() -> str:
            print(output := run(self.code))
            return output if self.shows(output) else ""

        return str(support.wait_until(self.code + "prints\n" + self.output, attempt, interval=0.3))


def steps(guide: str, heading: str) -> list[Step]:
    found: list[Step] = []
    for _, language, code in dict(manual.sections(os.path.join(support.ROOT, "docs", "guides", guide)))[heading]:
        if language == "text":
            found[-1].output = code
        else:
            found.append(Step(heading, code))
    return found
