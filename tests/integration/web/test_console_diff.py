"""Property tests of the console's diff.js, which Node.js runs."""

import json
import os
import random
import shutil
import subprocess

from harness import support

MODULE = os.path.join(support.ROOT, "actors", "gateway", "web", "console", "site", "diff.js")
SCRIPT = """import('./diff.mjs').then((diff) => console.log(JSON.stringify(
    JSON.parse(require('fs').readFileSync(0)).map((pair) => diff.%s(...pair)))))"""


def diffs(directory, function, pairs):
    """Returns the parts of each pair, and checks that they add up to its two texts."""
    support.need_programs("node")
    shutil.copy(MODULE, directory + "/diff.mjs")
    results = json.loads(subprocess.check_output(["node", "-e", SCRIPT % function], input=json.dumps(pairs).encode(),
                                                 cwd=directory))
    for pair, parts in zip(pairs, results, strict=True):
        assert pair == ["".join(part["value"] for part in parts if not part[other]) for other in ("added", "removed")]
    return results


def longest_common_subsequence(first, second):
    row = [0] * (len(second) + 1)
    for item in first:
        above, row = row, [0]
        for i, other in enumerate(second):
            row.append(above[i] + 1 if item == other else max(above[i + 1], row[i]))
    return row[-1]


def test_line_diff_is_minimal(directory, seed):
    rng = random.Random(seed)
    pairs = [["".join(rng.choices("ab\n\n", k=rng.randrange(30))) for _ in range(2)] for _ in range(1000)]
    for pair, parts in zip(pairs, diffs(directory, "diffLines", pairs)):
        unchanged = sum(part["count"] for part in parts if not part["added"] and not part["removed"])
        assert unchanged == longest_common_subsequence(*(text.splitlines(True) for text in pair)), pair


def test_very_different_texts_are_one_replacement(directory):
    pair = ["first\n" + (line + "\nsame\n") * 5000 + "last" for line in "ab"]
    assert [part["count"] for part in diffs(directory, "diffLines", [pair])[0]] == [1, 9999, 9999, 2]


def test_word_diff_keeps_words_and_characters_whole(directory):
    (parts,) = diffs(directory, "diffWords", [['"größe": 10,\r😀', '"grüße": 10,\r😁']])
    assert [part["value"] for part in parts] == ['"', "größe", "grüße", '": 10,\r', "😀", "😁"]
