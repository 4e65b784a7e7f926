"""Checks the links in all Markdown files, the references to the manual in the source, and quoted messages."""

import collections
import errno
import functools
import os
import re

import markdown_it
import pytest

from harness import support

pytestmark = pytest.mark.smoke

NOT_SOURCE = {".git", "build", "data", "corpus", "__pycache__", "node_modules"}
# A page is named by its path in the repository, or in the installed manual. Other projects' URLs do not match.
PAGE = r"(?:(?<![\w/])|(?<=/manual/)|(?<=\./)|(?<=\\n))(docs/[\w/.-]+\.md|(?:CHANGELOG|CONTRIBUTING|SECURITY)\.md)"
CONTINUED_STRING = r'"[ \\]*\n\s*"(?!")'  # a message may continue in the next string literal
HEADING = r'\\?"(\w[^"\\]*)\\?"'
# The forms are: PAGE   PAGE#anchor   PAGE, "Heading"   "Heading" in PAGE   PAGE, sections 3 and 9
# A lowercase word in quotes before a page is a term on that page, not a heading.
REFERENCE = re.compile(
    rf"(?:(?=.[A-Z0-9]){HEADING} in )?{PAGE}(?:#([\w-]+)|, {HEADING}|, sections? (\d+(?:(?:,| and) \d+)*))?")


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
    """Yields (path, anchor) for each reference in a file that is not Markdown. A section number is an int."""
    text = read(source)
    if ".md" not in text:
        return
    text = re.sub(CONTINUED_STRING, "", text)
    text = re.sub(r"\n\s*(\*|#|//)?\s*", " ", text)  # a heading may continue on a comment's next line
    for before, path, fragment, after, sections in REFERENCE.findall(text):
        for target in [int(number) for number in re.findall(r"\d+", sections)] or [fragment or anchor(after or before)]:
            yield os.path.join(root, path), target


def has_anchor(page, target):
    if isinstance(target, int):
        return any(name.startswith("%d-" % target) for name in anchors(page))
    return target in anchors(page)


def broken_links(root):
    broken = []
    for source in files(root):
        if source == __file__ or not os.path.isfile(source):
            continue
        for path, fragment in links(source) if source.endswith(".md") else references(root, source):
            if not os.path.exists(path) or (fragment and not has_anchor(path, fragment)):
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


@pytest.mark.parametrize("text, good, bad", [
    ("runbook: docs/a.md#%s", "1-first", "gone"),
    ("# See /usr/share/doc/quoral-client/manual/docs/%s.md.", "a", "gone"),
    ('<a href="../docs/%s.md">', "a", "gone"),
    (r'puts("See\ndocs/%s.md");', "a", "gone"),
    ('puts("See docs/"\n     "a.md#1-"\n     "%s");', "first", "gone"),
    (r'puts("See \"%s\" in docs/a.md");', "1. First", "Gone"),
    ("// docs/a.md, sections 1\n// and %s", "2", "3"),
    ("%s.md, but not https://example.com/docs/other.md", "SECURITY", "CHANGELOG"),
])
def test_each_form_of_reference_is_checked(tmp_path, text, good, bad):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "a.md").write_text("# 1. First\n# 2. Second\n")
    (tmp_path / "SECURITY.md").touch()
    (tmp_path / "good").write_text(text % good)
    (tmp_path / "bad").write_text(text % bad)
    assert [line.partition(":")[0] for line in broken_links(str(tmp_path))] == ["bad"]


def test_index_lists_every_page():
    index = os.path.join(support.ROOT, "docs", "README.md")
    pages = {path for path in files(os.path.dirname(index)) if path.endswith(".md")}
    assert pages - {path for path, _ in links(index)} == {index}


def product_strings():
    """The string literals of the programs and libraries, and the system's error messages, one on each line."""
    strings = [os.strerror(number) for number in errno.errorcode]
    strings += [text.lower() for text in strings]  # as quoralctl prints them
    for folder in "actors", "base", "cli", "client", "messages", "net", "server", "store":
        for path in files(os.path.join(support.ROOT, folder)):
            if path.endswith((".c", ".h", ".py")):
                strings += re.findall(r'"(.*)"', re.sub(CONTINUED_STRING, "", read(path)))
    strings += re.findall(r'"(.*)"', read(os.path.join(support.ROOT, "docker", "secure-entrypoint")))
    return "\n".join(strings)


def test_troubleshooting_quotes_real_messages():
    page = read(os.path.join(support.ROOT, "docs", "guides", "troubleshooting.md")).split("## Problems without")[0]
    quoted = re.findall("`(.*?)`", "".join(re.findall(r"^(?:\||##) (`[^|\n]*)", page, re.M)))
    strings = product_strings()
    unknown = [message for message in quoted if not all(part in strings for part in message.split(" … "))]
    assert quoted and not unknown, unknown
