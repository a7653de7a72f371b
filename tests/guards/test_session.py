"""A node acts on its leases only while no other node may have taken them."""

import pytest
from msgspec.structs import replace

from actors.fleet.lease import ERA, Lease
from actors.machines import lease_renewal as m
from actors.machines.timing import Timing

OTHER = Lease(resource="node:a", owner="other", node="a", epoch=4, session=4, revision=9)


class Node:
    """With the default timing: a turn may start for 6 s after a renewal, and settle for 17 s."""

    def __init__(self, seal=""):
        self.machine = m.SessionMachine("a", "me", Timing(), seal=seal)
        self.step(m.Begin({}), 0)

    def step(self, given, at):
        """Return the names of the effects, without the timer."""
        self.effects = self.machine.step(given, at)
        for one in self.effects:
            if isinstance(one, m.Write):
                self.row, self.sent = replace(one.lease, revision=one.lease.revision + 1), at
        return " ".join(type(one).__name__ for one in self.effects).removesuffix("Wake").strip()

    def confirm(self, at):
        return self.step(m.Written(self.row, self.sent), at)


def holder():
    node = Node()
    node.step(m.Looked(None), 0)
    assert node.confirm(0) == "Began"
    return node


@pytest.mark.parametrize(
    ("changes", "seal", "wait_s"),
    [
        ({}, "", 20),
        ({"about": {"ttl": "60"}}, "", 60),
        ({"about": {"seal": ""}}, "", 20),
        ({"about": {"seal": "theirs"}}, "ours", 20),
        ({"about": {"seal": "ours"}}, "ours", 0),
        ({"released": True}, "", 0),
        ({"owner": "me"}, "", 0),
    ],
)
def test_an_id_is_taken_only_from_a_process_that_is_certainly_gone(changes, seal, wait_s):
    node, at = Node(seal), 100
    while node.step(m.Looked(replace(OTHER, **changes)), at) == "" and at < 999:
        at = node.effects[-1].at
        assert node.step(m.Woken(), at) == "Look"
    assert (at - 100, node.row.epoch, node.row.revision) == (wait_s, 5, 10)
    assert node.row.about.get("seal") == (seal or None)


@pytest.mark.parametrize(("revision", "said"), [(10, "Taken"), (ERA + 9, "")])
def test_the_wait_for_an_id_begins_again_when_its_row_changes(revision, said):
    node = Node()
    node.step(m.Looked(OTHER), 0)
    steps = [node.step(m.Looked(replace(OTHER, revision=revision)), at) for at in (19, 38, 39)]
    assert steps == [said, "", "Write"]


@pytest.mark.parametrize(
    ("at", "effects", "valid_until"),
    [
        (5.5, "Renewed", 22),
        (6, "Doubted Renewed", 22),
        (11, "Doubted Write", 22),
        (17, "Ended Look", 0),
    ],
)
def test_a_renewal_counts_from_when_it_was_sent_and_revives_nothing(at, effects, valid_until):
    node = holder()
    assert node.step(m.Woken(), 5) == "Write"
    assert (node.confirm(at), max(0, node.machine.valid_until)) == (effects, valid_until)


def test_a_session_that_is_confirmed_too_late_never_begins():
    node = Node()
    node.step(m.Looked(None), 0)
    assert node.confirm(17) == "Look"


@pytest.mark.parametrize(
    "changes", [{}, {"owner": "other"}, {"epoch": 2}, {"released": True}, {"revision": ERA}, None]
)
@pytest.mark.parametrize("is_leaving", [False, True])
def test_a_refused_write_ends_the_session_unless_it_met_an_own_one(changes, is_leaving):
    node = holder()
    found = None if changes is None else replace(node.row, **changes)
    node.step(m.Leave() if is_leaving else m.Woken(), 5)
    assert node.step(m.Refused(), 5) == "Look"
    is_own = changes == {} or (is_leaving and changes == {"revision": ERA})
    assert node.step(m.Looked(found), 5) == (
        "Write" if is_own else "Left" if is_leaving else "Ended Look"
    )
    assert max(0, node.machine.valid_until) == (17 if is_own and not is_leaving else 0)


def test_a_store_that_went_back_ends_the_session_and_reuses_no_epoch():
    node = holder()
    assert [node.step(m.Rewound(era), 1) for era in (0, 1, 2)] == ["", "Ended Look", ""]
    node.step(m.Looked(None), 1)
    assert (node.confirm(1), node.machine.epoch) == ("Began", 2)
    assert node.step(m.Woken(), 7) == "Doubted Write"


def test_a_node_that_leaves_waits_for_the_store_only_as_long_as_its_lease():
    node = holder()
    assert (node.step(m.Leave(), 1), node.row.released) == ("Write", True)
    steps = [(m.Rewound(1), 1), (m.Unanswered(), 2), (m.Woken(), 2.5), (m.Woken(), 17)]
    assert [node.step(*one) for one in steps] == ["", "", "Write", "Left"]
    assert node.step(m.Looked(None), 18) == ""
