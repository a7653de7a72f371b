"""The conversation logs and the notes of release 0.2.0."""

from tests.end_to_end.harness import comment, until
from tests.released.checkout import RELEASE_WITH_AGENTS, checkout
from tests.upgrade.deployment import Deployment, role

HANDLER = """
import json
from crewlet.agents.session import agent_session
from crewlet.coordination.store import MEMORY

async def work(turn):
    session = await agent_session(turn)
    note = {"key": turn.turn_id, "text": "Be brief.", "at": "2026-12-26T09:00:00Z"}
    await session._store.put(MEMORY, f"s1.notes.{turn.turn_id}", json.dumps(note).encode())
    await session.log.end(f"answer to {turn.text}")
"""


def logs(node):
    names = [row["conversation"] for row in node.call("seat.log", handle="s1")]
    return {one: node.call("seat.log", handle="s1", conversation=one) for one in names}


def written(folder, cleanup):
    """Return the deployment, and what the release has shown of its logs."""
    code = checkout(folder / "code", RELEASE_WITH_AGENTS)
    old = Deployment(folder / "company", role("s1"), code, cleanup)
    (old.folder / "upgrade_handler.py").write_text(HANDLER)
    node = old.up()
    for issue, text in ((1, "one"), (1, "and two"), (2, "and then three")):
        assert node.post("issue_comment", comment(issue, f"@octo-s1 {text}")) == 202
        until(lambda text=text: text in str(logs(node)) and not node.idle(), why="a logged turn")
    shown = logs(node)
    assert node.stop() == 0
    return old, shown


def write(folder, cleanup):
    return written(folder, cleanup)[0].data
