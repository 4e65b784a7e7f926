"""LevelDB blocks reads while it writes to its LOG file, so a member with a hung disk would stop answering."""

import subprocess
from pathlib import Path

from harness.support import PATIENCE_S, wait_until


def test_a_running_member_does_not_write_to_leveldbs_log(build, new_cluster):
    member = new_cluster(size=1).members[0]
    (log,) = Path(member.data_dir).glob("member/store/*/LOG")
    for command in ["put", "a", "1"], ["defrag"]:
        subprocess.run([build.ctl, "--endpoints", member.target, f"--command-timeout={PATIENCE_S}s", *command],
                       check=True)
    wait_until("LevelDB has written a table", lambda: list(log.parent.glob("*.ldb")))
    assert "Level-0 table" not in log.read_text()
