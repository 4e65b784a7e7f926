"""Checks the links in all Markdown files, and the references to the manual in the source."""

import collections
import functools
import os
import re

import markdown_it
import pytest

from harness import support

pytestmark = pytest.mark.smoke

NOT_SOURCE = {".git", "build", "data", "corpus", "__pycache__", "node_modules"}
# A reference is a path, optionally followed by an anchor or by a heading in quotes.
REFERENCE = re.compile(r'(?<![\w/])(docs/[\w/.-]+\.md)(?:#([\w-]+)|, \\?"([^"\\]+)\\?")?')


def files(root):
    for directory, folders, names in os.walk(root):
        folders[:] = [name for name in folders if name not in NOT_SOURCE or "tests/unit" in directory]
        yield from (os.path.join(directory, name) for name in names)


def read(path):
    with open(path, encoding="utf-8", errors="replace") as file:
        return file.read()


@functools.cache
def tokens(page):
    return markdown_it.MarkdownIt().enable("table").parse(read(page))


def anchor(heading):
    """The anchor that GitHub and GitLab give a heading."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def anchors(page):
    counts = collections.Counter(
        anchor("".join(child.content for child in text.children))
        for opening, text in zip(tokens(page), tokens(page)[1:]) if opening.type == "heading_open")
    return {name + ("-%d" % i if i else "") for name, count in counts.items() for i in range(count)}


def links(page):
    """Yields (path, anchor) for each link or image that points into the repository."""
    for child in (child for token in tokens(page) for child in token.children or ()):
        target = child.attrs.get("href") or child.attrs.get("src")
        if target and not re.match(r"\w+:", target):
            path, _, fragment = markdown_it.MarkdownIt().normalizeLinkText(target).partition("#")
            yield os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page, fragment


def references(root, source):
    text = re.sub(r"\n\s*(\*|#|//)?\s*", " ", read(source))  # a heading may continue on a comment's next line
    for path, fragment, heading in REFERENCE.findall(text):
        yield os.path.join(root, path), fragment or anchor(heading)


def broken_links(root):
    broken = []
    for source in files(root):
        if source == __file__ or not os.path.isfile(source):
            continue
        for path, fragment in links(source) if source.endswith(".md") else references(root, source):
            if not os.path.exists(path) or (fragment and fragment not in anchors(path)):
                broken.append("%s: %s#%s" % (os.path.relpath(source, root), os.path.relpath(path, root), fragment))
    return sorted(broken)


def test_links_and_references_lead_somewhere():
    broken = broken_links(support.ROOT)
    assert not broken, "\n".join(broken)


def test_broken_links_are_found(tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "a.md").write_text(
        "# The `a` page\n## 租约\n[1](#the-a-page) [2](#租约) [3](#gone) ![4](b.png)\n```\n[5](code)\n```\n", "utf-8")
    (tmp_path / "a.c").write_text('/* docs/a.md, "The a\n * page"; docs/a.md, "Gone"; docs/c.md */')
    assert broken_links(str(tmp_path)) == [
        "a.c: docs/a.md#gone", "a.c: docs/c.md#", "docs/a.md: docs/a.md#gone", "docs/a.md: docs/b.png#"]


def test_index_lists_every_page():
    index = os.path.join(support.ROOT, "docs", "README.md")
    pages = {path for path in files(os.path.dirname(index)) if path.endswith(".md")}
    assert pages - {path for path, _ in links(index)} == {index}
