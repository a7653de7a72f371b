"""A real node that is killed while it publishes wakes loses none, and repeats no finished turn."""

from collections import Counter

import pytest

from actors.admin import AdminClient
from tests.end_to_end.harness import Company, until

COMPANY = """
name: Company T
project: ENG
handler: {python: "seat:run"}
roles: [{name: Dev}]
"""

SEAT = """
async def run(turn):
    await turn.work.comment(turn.work_item.key, "seen")
"""

ROUNDS, ITEMS = 3, 15


@pytest.mark.long
@pytest.mark.certifies(121)
def test_each_item_gets_one_comment_although_the_node_is_killed(tmp_path):
    company = Company(tmp_path, COMPANY)
    (tmp_path / "seat.py").write_text(SEAT)

    def call(kind, verb, **args):
        (answer,) = AdminClient(company.data).call(kind, {"verb": verb, "args": args})
        return answer

    for _ in range(ROUNDS):
        with company.running() as node:
            for _ in range(ITEMS):
                call("state.write", "work.new", title="T", assignee="dev")
            node.kill()
    with company.running() as node:

        def commented() -> Counter[str]:
            history = call("state.read", "work.changes", limit=200)
            return Counter(one["key"] for one in history["changes"] if one["field"] == "comment")

        until(lambda: len(commented()) == ROUNDS * ITEMS, 60, why="each item has a comment")
        node.idle()
        assert set(commented().values()) == {1}
