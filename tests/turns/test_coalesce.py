"""Merging the events of a conversation into one trigger without losing text."""

from datetime import timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.errors import CorruptEvent
from crewlet.events import Event, Trace
from crewlet.turns.messages.coalesce import (
    NOTHING_NEW,
    SAID_AGAIN,
    SUPERSEDED,
    Delegation,
    coalesce,
)
from crewlet.turns.messages.constituent import RECON, constituent_of, lenient_constituent_of
from tests.inbound.inbound_bench import START


def comment(
    id: str, body: str = "hello", *, minute: int = 0, why: str = "", **fields: Any
) -> Event:
    """A notification of a comment."""
    notification = {"source": "github", "event_type": "issue_comment.created", "sender": "ann"}
    extras = {key: fields.pop(key) for key in (RECON,) if key in fields}
    envelope = {
        key: fields.pop(key) for key in list(fields) if key.startswith(("delegat", "parent"))
    }
    return Event.new(
        "external_notification",
        id=id,
        at=START + timedelta(minutes=minute),
        trace=Trace.root(),
        source="github",
        payload=extras,
        body={"notification": {**notification, "body": body, **fields}, "why": why},
        **envelope,
    )


def digest(*events: Event) -> str:
    return coalesce(events).digest


def bullets(text: str) -> list[str]:
    """The bullets of the earlier messages."""
    listed = text.split("\n\n", 2)[2].rpartition("\n\n---\n\n")[0]
    return [f"- {each.rstrip()}" for each in f"\n{listed}".split("\n- ")[1:]]


@pytest.mark.certifies(98)
def test_a_single_event_is_passed_on_as_it_is() -> None:
    event = comment("a", lead="stale")
    trigger = coalesce([event])
    assert (trigger.digest, trigger.constituents) == ("", (constituent_of(event),))


@pytest.mark.certifies(97)
def test_a_digest_lists_earlier_messages_and_shows_the_last_in_full() -> None:
    text = digest(
        comment("a", "first", sender="ann"),
        comment("b", "second", sender="ben", minute=1, why="addressed"),
        comment("c", "third\n\nwith more", sender="cat", minute=2, subject="Broken"),
    )
    assert text == (
        "## 3 messages in one conversation: Broken\n"
        "\n"
        "These 3 messages waited together and are one piece of work. Read all of them before "
        "you do anything, and reply at most once. The earlier ones come first, in the order of "
        "time; the latest stands below the line, in full. "
        "Addressed to you is what is marked `to you`.\n"
        "\n"
        "- **ann** · 2026-03-01 10:00:00 UTC · issue_comment.created\n"
        "\n"
        "  first\n"
        "\n"
        "- **ben** · 2026-03-01 10:01:00 UTC · issue_comment.created · to you\n"
        "\n"
        "  second\n"
        "\n"
        "---\n"
        "\n"
        "**cat** · 2026-03-01 10:02:00 UTC · issue_comment.created\n"
        "\n"
        "third\n"
        "\n"
        "with more"
    )


@pytest.mark.parametrize(
    ("subjects", "heading"),
    [
        (("Broken", "", ""), "conversation: Broken\n"),
        (("Old", "New", ""), "conversation: New\n"),
        (("", "a\nb", ""), "conversation: a b\n"),
        (("", "", ""), "conversation: github:acme/rocket#7\n"),
    ],
)
def test_a_digest_takes_its_title_from_the_latest_message_with_one(
    subjects: tuple[str, ...], heading: str
) -> None:
    known = {"conversation_identity": "github:acme/rocket#7"}
    text = digest(*(comment(str(n), subject=each, **known) for n, each in enumerate(subjects)))
    assert text.startswith(f"## 3 messages in one {heading}")


@pytest.mark.certifies(103)
@pytest.mark.parametrize(
    ("whys", "sentence"),
    [
        (("follower", "route"), "None of them is addressed to you."),
        (("addressed", "addressed"), "All of them are addressed to you."),
        (("addressed", "follower"), "Addressed to you is what is marked `to you`."),
    ],
)
def test_a_digest_says_which_messages_are_addressed_to_the_seat(
    whys: tuple[str, ...], sentence: str
) -> None:
    text = digest(*(comment(str(n), str(n), why=why) for n, why in enumerate(whys)))
    assert text.split("\n\n")[1].endswith(f"in full. {sentence}")
    heads = [line for line in text.split("\n") if " UTC · " in line]
    assert [head.endswith(" · to you") for head in heads] == [why == "addressed" for why in whys]


@pytest.mark.certifies(97)
def test_the_time_and_the_type_are_those_of_the_source() -> None:
    metadata = {"timestamp": "2026-02-28T23:59:59+02:00", "event_type": "finer"}
    (first,) = bullets(digest(comment("a", metadata=metadata), comment("b", "other")))
    assert "· 2026-02-28 21:59:59 UTC · finer\n" in first
    (first,) = bullets(digest(comment("a", metadata={"timestamp": "soon"}), comment("b")))
    assert "· 2026-03-01 10:00:00 UTC ·" in first


@pytest.mark.parametrize(
    ("sender", "name", "shown"),
    [
        ("ann", "", "**ann**"),
        ("U1", "Ann", "**Ann (U1)**"),
        ("ann", "@ann", "**ann**"),
        ("unknown", "", "**somebody**"),
        ("a\n- b", "", "**a - b**"),
    ],
)
def test_the_sender_is_shown_on_one_line(sender: str, name: str, shown: str) -> None:
    event = comment("a", sender=sender, metadata={"sender_name": name})
    (first,) = bullets(digest(event, comment("b", sender="other")))
    assert first.startswith(f"- {shown} ·")


# -- omitted text ----------------------------------------------------------------------


@pytest.mark.certifies(99)
def test_a_superseded_body_is_its_lead_and_the_last_one_keeps_its_text() -> None:
    stale = comment("a", "a whole description", lead="issue updated (changed: description)")
    latest = comment("b", "the description of now", lead="issue updated")
    text = digest(stale, latest)
    (first,) = bullets(text)
    assert first.endswith(f" {SUPERSEDED}: issue updated (changed: description)")
    assert "a whole description" not in text
    assert text.endswith("\n\nthe description of now")


@pytest.mark.certifies(100)
def test_a_repeated_text_of_one_sender_becomes_a_marker() -> None:
    first, second = bullets(digest(comment("a", "+1"), comment("b", " +1\n"), comment("c", "+1")))
    assert first.endswith(SAID_AGAIN) and second.endswith(SAID_AGAIN)


@pytest.mark.certifies(100)
@pytest.mark.parametrize("sender", ["ben", "unknown"])
def test_the_same_text_from_two_senders_is_kept_twice(sender: str) -> None:
    """Two unknown senders may be different people."""
    (first,) = bullets(
        digest(comment("a", "+1", sender=sender), comment("b", "+1", sender="unknown"))
    )
    assert first.endswith("\n\n  +1")


@pytest.mark.certifies(99, 100)
def test_a_text_repeated_only_in_a_superseded_body_is_kept() -> None:
    """A superseded body is not shown, so it cannot make an earlier text a repetition."""
    first, _ = bullets(
        digest(comment("a", "text"), comment("b", "text", lead="moved"), comment("c", "x"))
    )
    assert first.endswith("\n\n  text")


@pytest.mark.certifies(105)
def test_a_null_salient_body_means_all_and_an_empty_one_means_nothing() -> None:
    null, empty, some = bullets(
        digest(
            comment("a", "one body", salient_body=None),
            comment("b", "two body", salient_body=""),
            comment("c", "three body", salient_body="three"),
            comment("d", "last body", salient_body="last"),
        )
    )
    assert null.endswith("\n\n  one body")
    assert empty.endswith(NOTHING_NEW)
    assert some.endswith("\n\n  three")


@pytest.mark.certifies(101)
def test_long_texts_are_not_truncated() -> None:
    long = "word " * 400_000
    assert long.strip() in digest(comment("a", long), comment("b"))


TEXTS = st.text(
    st.one_of(st.sampled_from("\n\r -*#>`\t"), st.characters(codec="utf-8")), max_size=60
)


@pytest.mark.certifies(101)
@given(texts=st.lists(TEXTS, min_size=2, max_size=6))
def test_no_line_of_a_text_escapes_its_bullet(texts: list[str]) -> None:
    events = [comment(str(n), text, sender=f"s{n}") for n, text in enumerate(texts)]
    listed = digest(*events).split("\n\n", 2)[2]
    listed = listed[: listed.rindex("\n\n---\n\n", 0, len(listed) - len(texts[-1]))]
    heads = [line for line in listed.replace("\r", "\n").split("\n") if line[:1] not in ("", " ")]
    assert len(heads) == len(texts) - 1
    assert all(head.startswith(f"- **s{n}** ·") for n, head in enumerate(heads))
    for text in texts[:-1]:
        kept = [line.rstrip() for line in text.replace("\r", "\n").split("\n") if line.strip()]
        shown = listed.replace("\r", "\n").split("\n")
        assert not kept or any(line.rstrip() == f"  {kept[-1]}" for line in shown)
    assert digest(*events).endswith(texts[-1])


# -- fields of the trigger -------------------------------------------------------------


@pytest.mark.certifies(103)
@pytest.mark.parametrize("at", [0, 1, 2])
def test_a_flag_on_one_event_is_set_on_the_trigger(at: int) -> None:
    plain = [comment(id, why="follower") for id in "abc"]
    assert (coalesce(plain).addressed, coalesce(plain).recon) == (False, False)
    plain[at] = comment("x", why="addressed", recon=True)
    merged = coalesce(plain)
    assert (merged.addressed, merged.recon) == (True, True)
    assert [one.addressed for one in merged.constituents] == [n == at for n in range(3)]


@pytest.mark.certifies(103)
def test_a_task_is_addressed_to_its_seat() -> None:
    task = Event.new("task_assigned", at=START, trace=Trace.root(), body={"text": "go"})
    assert coalesce([task]).addressed


@pytest.mark.certifies(104)
def test_the_depth_is_that_of_the_deepest_and_the_trace_that_of_the_first() -> None:
    deep = {"delegation_depth": 3, "delegation_chain": ("a", "b"), "parent_turn_id": "t-9"}
    events = [
        comment("a"),
        comment("b", **deep),
        comment("c", delegation_depth=1, parent_turn_id="t-1"),
    ]
    merged = coalesce(events)
    assert merged.delegation == Delegation(depth=3, chain=("a", "b"), parent_turn_id="t-9")
    assert merged.trace == events[0].trace


@pytest.mark.certifies(102)
def test_every_constituent_keeps_its_fields() -> None:
    metadata = {"number": 7}
    merged = coalesce(
        [comment("a", "one", occurrence="m:1", metadata=metadata), comment("b", recon=True)]
    )
    first, second = merged.constituents
    assert (first.id, first.sender, first.salient, first.source) == ("a", "ann", "one", "github")
    assert (first.message, first.metadata["number"], first.timestamp) == ("m:1", 7, START)
    assert (first.recon, second.recon) == (False, True)


# -- malformed events ------------------------------------------------------------------

BROKEN = [
    {"body": 7},
    {"sender": ["ann"]},
    {"metadata": "none"},
    {"salient_body": {}},
    {"lead": 1.5},
    {"occurrence": None},
]


@pytest.mark.certifies(106)
@pytest.mark.parametrize("fields", BROKEN, ids=str)
def test_a_malformed_event_cannot_be_merged_but_is_shown_alone(
    fields: dict[str, Any],
) -> None:
    broken = comment("a", **fields)
    with pytest.raises(CorruptEvent, match="a"):
        coalesce([comment("b"), broken])
    assert coalesce([broken]).constituents == (lenient_constituent_of(broken),)


@pytest.mark.certifies(106)
@pytest.mark.parametrize("body", [{}, {"notification": []}, {"notification": "text"}])
def test_a_notification_event_without_a_notification_is_malformed(body: dict[str, Any]) -> None:
    empty = Event.new("external_notification", at=START, trace=Trace.root(), body=body)
    with pytest.raises(CorruptEvent):
        coalesce([comment("b"), empty])
    assert coalesce([empty]).constituents[0].body == ""


JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53), 2**53) | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner),
    max_leaves=6,
)
FIELDS = st.sampled_from(("sender", "body", "text", "salient_body", "lead", "metadata", "source"))


@given(fields=st.dictionaries(FIELDS, JSON), kind=st.sampled_from(("x", "external_notification")))
def test_a_single_event_never_raises_whatever_its_fields(fields: dict[str, Any], kind: str) -> None:
    body = {"notification": fields} if kind != "x" else fields
    event = Event.new(kind, at=START, trace=Trace.root(), body=body)
    (alone,) = coalesce([event]).constituents
    try:
        strict = constituent_of(event)
    except CorruptEvent:
        return
    assert strict == alone
