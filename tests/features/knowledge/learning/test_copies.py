"""A copy of a lesson or an episode is found in each form that a log stores, wherever it is cut."""

from datetime import UTC, datetime

import pytest

from crewlet.agents.conversation.compaction import with_short_results
from crewlet.agents.programs.output import call_rows, stored
from crewlet.agents.prompt import Told
from crewlet.features.knowledge.learning.copies import Survivors
from crewlet.features.knowledge.learning.episodes import Episode, described
from crewlet.features.knowledge.learning.in_turn import HEADING, OWN_HEADING, lines_of
from crewlet.features.knowledge.learning.lesson import Lesson, Version
from crewlet.features.knowledge.skills.tool_rules import NOT_MADE

pytestmark = pytest.mark.certifies(3375)

AT = datetime(2026, 1, 2, tzinfo=UTC)
SECRET = "§"


def lesson(key, text, **more):
    version = Version(**{"state": "active", "text": text, "source": "agent", "at": AT} | more)
    return Lesson(handle="lead", key=key, versions=(version,))


def episode(conversation, text):
    fixed = {"turn_id": "t", "at": AT, "outcome": "ack", "signals": (), "rounds": 1, "cost_usd": 0}
    calls = ("page_search ok",) * 30
    return Episode(conversation=conversation, input=text, answer=text, calls=calls, **fixed)


KEPT = lesson("tone", "Be brief (always).", source="person", by="Ann (ops)")
ERASED = lesson(SECRET, f"{SECRET} (from me) {SECRET * 480}", about=f"chat:{SECRET}")
CARL = episode("", "Carl asks. " * 40 + "End.")
SURVIVORS = Survivors([KEPT], [CARL], lambda name: name == "chat:ada")


def listed(heading, *rows):
    return "\n".join([heading, *lines_of(rows)])


def texts(pad):
    """Yield each text that has copies. `pad` moves the place of a cut."""
    rows = [lesson("x", "x" * pad), KEPT, *[ERASED] * 9]
    yield str(Told(listed(HEADING, *rows), listed(OWN_HEADING, *rows)))
    yield "\n\n".join([*(listed("Your lesson for this tool:", one) for one in rows), NOT_MADE])
    yield f"# The skill s\n\n{'y' * pad * 5}\n\n{listed('Your lessons for this skill:', *rows)}"
    yield f"There is no lesson {'z' * (pad % 80)!r}. Your lessons: tone, {SECRET * 80}, {SECRET}."
    for name in ("chat:ada", ""):
        own = episode(name, SECRET * 500)
        for first in (episode("chat:bob", "b" * pad), own):
            yield "\n\n".join(map(described, [first, own, episode(name, SECRET * pad)]))


def forms(text):
    yield text
    yield with_short_results([{"role": "tool", "content": text}])[0]["content"]
    yield stored(call_rows("tool", "{}", text)[1]).text


def test_no_piece_of_a_copy_stays_and_a_repeat_changes_nothing():
    for form in (form for pad in range(1, 500) for text in texts(pad) for form in forms(text)):
        left = SURVIVORS.only(form)
        assert SECRET not in left, form
        assert SURVIVORS.only(left) == left, form


def test_a_later_erasure_finds_the_copy_behind_an_erased_one():
    text = "\n\n".join(map(described, [episode("chat:ada", "A"), episode("chat:bob", SECRET)]))
    assert SECRET in (left := SURVIVORS.only(text))
    assert SECRET not in Survivors([], [], lambda name: name == "chat:bob").only(left)


@pytest.mark.parametrize(
    "text",
    [
        listed(HEADING, KEPT) + "\n\nYour skills:\n- refund: How to refund (from the shop)",
        "\n\n".join([*[listed("Your lesson for this tool:", KEPT)] * 2, NOT_MADE]),
        "There is no lesson 'x'. Your lessons: tone.",
        "- a page: with a list (your own)",
        described(CARL),
    ],
)
def test_other_texts_stay(text):
    assert SURVIVORS.only(text) == text


def test_a_pruned_episode_stays_if_it_names_another_conversation():
    text = described(episode("chat:bob", "Bob asks."))
    assert SURVIVORS.only(text) == text
