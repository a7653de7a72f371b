"""No result or answer is replaced or dropped without a word."""

import json

import pytest

from crewlet.agents import prompt
from crewlet.agents.calls.execution import UNKNOWN
from crewlet.agents.calls.making import repeated_call
from crewlet.agents.calls.session import REPLAYED
from crewlet.agents.conversation.compaction import MAX_IMAGES
from crewlet.agents.conversation.memory.history import HAS_RESULTS
from crewlet.agents.conversation.memory.log_state import NO_IMAGES
from crewlet.agents.conversation.rows import METADATA
from crewlet.company import Company
from crewlet.turn import Abandon, Ack, Nak
from tests.agents.loop.rig import Rig
from tests.agents.loop.test_requests import read, turns
from tests.doubles import Answer, Vendor

pytestmark = pytest.mark.slow

TEST, EDIT = ("comment", {}), ("comment", {"fixed": True})
FINDING = "The cause is a missing index."


def made(*calls) -> Answer:
    return Answer(calls=calls)


@pytest.mark.certifies(313)
@pytest.mark.parametrize(
    "answers", [[made(TEST), made(EDIT), made(TEST)], [made(TEST, EDIT, TEST)]], ids=["3", "1"]
)
def test_a_write_that_the_model_repeats_is_made_again(monkeypatch, answers) -> None:
    vendor = Vendor(*answers, "done")
    rig = Rig(monkeypatch, vendor)
    assert rig.run(wait_s=10) == Ack("done")
    assert [one[:2] for one in rig.made] == [TEST, EDIT, TEST] and REPLAYED not in read(vendor)


@pytest.mark.quick
@pytest.mark.certifies(313)
@pytest.mark.parametrize("row", range(2, 12))
def test_a_crash_among_equal_writes_repeats_none_and_a_replay_says_so(monkeypatch, row) -> None:
    """After the time and the answer, each call has three rows: begun, result and message."""
    vendor = Vendor(made(TEST, EDIT, TEST), "done")
    rig = Rig(monkeypatch, vendor)
    rig.die_at = row
    assert rig.run(wait_s=30) == Ack("done")
    if row % 3:
        assert [one[:2] for one in rig.made] == [TEST, EDIT, TEST]
    else:
        assert len(rig.made) < 3 and "Outcome unknown" in read(vendor)
    assert read(vendor).count(REPLAYED) == (row % 3 == 1)


@pytest.mark.certifies(313)
def test_a_crash_does_not_repeat_a_write_that_failed(monkeypatch) -> None:
    """A command that fails may still have changed something."""
    vendor = Vendor(made(("comment", {"fail": True}), ("reply", {"text": "done"})), "it failed")
    rig = Rig(monkeypatch, vendor)
    rig.die_at = 4
    assert rig.run(wait_s=30) == Ack("it failed")
    assert rig.names == ["comment"] and REPLAYED in read(vendor)


@pytest.fixture
def posts(monkeypatch):
    monkeypatch.setattr(Company, "posts_answers", lambda company, handle: True)


@pytest.mark.certifies(335)
@pytest.mark.parametrize(
    "empty", [Answer(""), Answer(" \n"), Answer("", thoughts=2), Answer(HAS_RESULTS)]
)
def test_an_empty_answer_gets_another_round(monkeypatch, posts, empty) -> None:
    vendor = Vendor(empty, made(("look", {})), empty, FINDING)
    assert Rig(monkeypatch, vendor).run(wait_s=10) == Ack(FINDING)
    assert read(vendor).count(prompt.EMPTY) == 2


@pytest.mark.certifies(335)
@pytest.mark.parametrize(("rounds", "requests"), [(40, 3), (2, 2)])
def test_the_last_text_is_the_answer_of_a_model_that_stays_silent(
    monkeypatch, posts, rounds, requests
) -> None:
    vendor = Vendor(Answer(FINDING, [("remember", {"key": "a", "text": "b"})]), Answer(""))
    assert Rig(monkeypatch, vendor, rounds=rounds).run(wait_s=10) == Ack(FINDING)
    assert len(vendor.seen) == requests


@pytest.mark.certifies(335, 3755)
@pytest.mark.parametrize(
    ("first", "kind"),
    [
        (Answer(""), Nak),
        (made(TEST), Abandon),
        (Answer("Let me look that up.", [("look", {})]), Nak),
        (Answer("Let me run the tests.", [TEST]), Abandon),
    ],
)
def test_a_turn_without_a_last_text_fails_with_a_reason(monkeypatch, posts, first, kind) -> None:
    rig = Rig(monkeypatch, Vendor(first, Answer("")))
    rig.run(wait_s=3)
    assert rig.outcomes[0] == kind("the model said nothing")


@pytest.mark.certifies(335)
@pytest.mark.parametrize(
    "rounds",
    [
        [made(("look", {}))] * 3,
        [made(("look", {"a": 1, "b": 2})), made(("look", {"b": 2, "a": 1}))] * 2,
        [made(("look", {"n": n % 2})) for n in range(5)],
        [made(TEST, ("look", {"n": n})) for n in range(3)],
    ],
    ids=["read", "other order", "two in turn", "write"],
)
def test_from_the_third_equal_result_the_model_is_told(monkeypatch, rounds) -> None:
    vendor = Vendor(*rounds, "done")
    assert Rig(monkeypatch, vendor).run(wait_s=20) == Ack("done")
    assert "same arguments and result" not in str(vendor.seen[2].messages)
    assert "3 times with the same arguments and result" in read(vendor)


def test_a_call_that_was_interrupted_three_times_is_no_repetition() -> None:
    call = {"id": "a", "type": "function", "function": {"name": "comment", "arguments": "{}"}}
    asked = {"role": "assistant", "content": "", "tool_calls": [call]}
    result = {"role": "tool", "tool_call_id": "a"}
    assert repeated_call([asked, result | {"content": "added"}] * 3) is not None
    interrupted = {"content": UNKNOWN, METADATA: {"interrupted": True}}
    assert repeated_call([asked, result | interrupted] * 3) is None


def images_in(asked) -> int:
    return json.dumps(asked.body).count("QUJD" * 100 + '"')


@pytest.mark.certifies(336)
def test_an_image_reaches_the_model_after_a_crash_and_ends_with_its_turn(monkeypatch) -> None:
    vendor = Vendor(made(("look", {"images": 2})), "seen")
    rig = Rig(monkeypatch, vendor)
    rig.die_at, rig.conversation = 3, "github:o/r#7"
    assert rig.run(turns(2)) == Ack("seen") and rig.names == ["look"]
    assert [images_in(one) for one in vendor.seen] == [0, 2, 0] and NO_IMAGES in read(vendor)


@pytest.mark.certifies(336)
@pytest.mark.parametrize(("pixels", "most"), [(100, MAX_IMAGES), (499_000, 4)])
def test_only_the_latest_images_are_sent(monkeypatch, pixels, most) -> None:
    looks = [made(("look", {"n": n, "images": 1, "pixels": pixels})) for n in range(most + 2)]
    vendor = Vendor(*looks, "done")
    assert Rig(monkeypatch, vendor).run(wait_s=30) == Ack("done")
    assert [images_in(one) for one in vendor.seen][-3:] == [most, most // 2, most // 2 + 1]
    assert read(vendor).count(NO_IMAGES) == most // 2 + 1
