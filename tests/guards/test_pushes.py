"""An agent's push counts as accepted only if the host says so, and a refusal covers all of it."""

import pytest

from crewlet.agents.gateway import pushes
from crewlet.agents.gateway.pushes import Push, read_push, refusal_of, results_in

COMMAND = b"1" * 40 + b" " + b"2" * 40 + b" refs/heads/a"


def packets(*lines):
    return b"".join(b"%04x%b" % (len(line) + 4, line) for line in lines) + b"0000"


@pytest.mark.parametrize("band", [b"report-status", b"side-band", b"side-band-64k"])
def test_one_forbidden_branch_refuses_the_whole_push(band):
    push = read_push(packets(b"shallow " + b"3" * 40, COMMAND + b"\0" + band, COMMAND + b"b"))
    assert push == Push(("refs/heads/a", "refs/heads/ab"), frozenset([band]))
    reasons = {"refs/heads/a": "no" * 999}
    found = results_in(refusal_of(push, reasons), push)
    assert found == reasons | {"refs/heads/ab": "another ref was refused"}


def test_no_branch_counts_as_pushed_without_the_hosts_word():
    report = packets(b"unpack ok\n", b"ok a\n", b"ng b\n", b"option c\n", b"ok other\n")
    found = results_in(report, Push(tuple("abc"), frozenset()))
    assert found == {"a": "", "b": "refused", "c": "the git host did not confirm it"}


def test_what_a_hook_prints_is_a_reason_and_no_result():
    report = packets(b"\2protected\n", b"\1" + packets(b"ng a declined\n"))
    assert results_in(report, Push(("a",), frozenset([b"side-band"]))) == {
        "a": "declined\nprotected"
    }


def test_the_commands_of_a_push_are_bounded(monkeypatch):
    monkeypatch.setattr(pushes, "MAX_COMMANDS_BYTES", len(COMMAND) + 4)
    assert read_push(packets(COMMAND))
    with pytest.raises(ValueError, match="too many"):
        read_push(packets(COMMAND + b"b"))
