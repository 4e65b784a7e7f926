"""The commands of docs/guides/continuous_backup.md and docs/reference/backup_follower.md, with values in place of their
placeholders."""

import json
import os
import re
import time

from harness import manual, support

PAGE = os.path.join(support.ROOT, "docs", "guides", "continuous_backup.md")
REFERENCE = os.path.join(support.ROOT, "docs", "reference", "backup_follower.md")
BUCKET = "offsite"


def blocks(heading, url="", root=""):
    """Returns a section's shell blocks. `root` is prepended to the system's directories."""
    values = {"URL": url, "REGION": "test", "KEY_ID": "id", "SECRET_KEY": "key", "BUCKET": BUCKET,
              "PASSPHRASE": "a-passphrase-that-looks-like-base64"}
    sections = dict([*manual.sections(PAGE), *manual.sections(REFERENCE)])
    return [re.sub(r"\b[A-Z_]+\b", lambda word: values.get(word[0], word[0]), code.strip())
            .replace("/etc/", root + "/etc/").replace("/var/", root + "/var/")
            for _, language, code in sections[heading] if language == "sh"]


def download(at):
    return blocks("Restore a cluster")[0].replace("at=latest", "at=%s" % at)


def copied_ms(ctl):
    """The time up to which the follower has reported uploads. ctl(arguments) returns the output of quoralctl."""
    output = ctl("endpoint overview -wjson")
    overview, _ = json.JSONDecoder().raw_decode(output, output.index("{"))
    return max(member.get("copied_ms", 0) for member in overview["members"])


def wait_for_upload(ctl):
    now_ms = time.time() * 1000
    support.wait_until("all earlier writes are uploaded", lambda: copied_ms(ctl) > now_ms, interval=0.2)
