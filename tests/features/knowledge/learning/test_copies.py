"""A copy of a lesson or an episode is found in each form that a log stores, wherever it is cut."""

from datetime import UTC, datetime

import pytest

from crewlet.agents.conversation import copies
from crewlet.agents.conversation.compaction import with_short_results
from crewlet.agents.programs.output import call_rows, stored
from crewlet.agents.prompt import FeatureBriefing
from crewlet.features.knowledge.learning.episodes import Episode, described
from crewlet.features.knowledge.learning.in_turn import HEADING, OWN_HEADING, lines_of
from crewlet.features.knowledge.learning.lesson import Lesson, Version
from crewlet.features.knowledge.learning.upgrade.copies import Tagger
from crewlet.features.knowledge.skills.tool_rules import CALL_AGAIN_NOTICE

pytestmark = pytest.mark.certifies(3375, 3956)

AT = datetime(2026, 1, 2, tzinfo=UTC)
SECRET = "§"
ADA = "lead/chat:ada"


def lesson(key, text, **more):
    version = Version(**{"state": "active", "text": text, "source": "agent", "at": AT} | more)
    return Lesson(handle="lead", key=key, versions=(version,))


def episode(conversation, text, root=""):
    fixed = {"turn_id": "t", "at": AT, "outcome": "ack", "signals": (), "rounds": 1, "cost_usd": 0}
    calls = ("page_search ok",) * 30
    return Episode(
        conversation=conversation, input=text, answer=text, calls=calls, root=root, **fixed
    )


KEPT = lesson("tone", "Be brief (always).", source="person", by="Ann (ops)")
ERASED = lesson(SECRET, f"{SECRET} (from me) {SECRET * 480}", about=f"chat:{SECRET}", root=ADA)
CARL = episode("", "Carl asks. " * 40 + "End.", root="dev/chat:carl")
ADAS = {copies.ANY_ORIGIN, copies.origin_id(ADA)}


def recalled(*episodes):
    return "\n\n".join(
        copies.tagged("episode", e.origin_at("lead"), described(e)) for e in episodes
    )


def listed(heading, *rows):
    return "\n".join([heading, *lines_of(rows)])


def texts(pad):
    """Yield each text that has copies. `pad` moves the place of a cut."""
    rows = [lesson("x", "x" * pad), KEPT, *[ERASED] * 9]
    yield str(FeatureBriefing(listed(HEADING, *rows), listed(OWN_HEADING, *rows)))
    yield "\n\n".join(
        [*(listed("Your lesson for this tool:", one) for one in rows), CALL_AGAIN_NOTICE]
    )
    yield f"# The skill s\n\n{'y' * pad * 5}\n\n{listed('Your lessons for this skill:', *rows)}"
    keys = ", ".join(copies.tagged("lesson", ADA, key) for key in (SECRET * 80, SECRET))
    yield f"There is no lesson {'z' * (pad % 80)!r}. Your lessons: tone, {keys}."
    for name in ("chat:ada", ""):
        own = episode(name, SECRET * 500, ADA)
        for first in (episode("chat:bob", "b" * pad), own):
            yield recalled(first, own, episode(name, SECRET * pad, ADA))


def forms(text):
    yield text
    yield with_short_results([{"role": "tool", "content": text}])[0]["content"]
    yield stored(call_rows("tool", "{}", text)[1]).text


def test_no_piece_of_a_copy_stays_and_a_repeat_changes_nothing():
    for form in (form for pad in range(1, 500) for text in texts(pad) for form in forms(text)):
        left = copies.without(ADAS, form)
        assert SECRET not in left, form
        assert copies.without(ADAS, left) == left, form


@pytest.mark.parametrize("sources", [[], [ERASED]], ids=["dropped", "kept"])
def test_the_migration_tags_each_piece_of_a_copy_and_changes_no_word(sources):
    tagger = Tagger("lead", [KEPT, *sources], [CARL])
    old = (copies.untagged(text) for pad in range(1, 500, 3) for text in texts(pad))
    for form in (form for text in old for form in forms(text)):
        tagged = tagger.tagged(form)
        assert SECRET not in copies.without(ADAS, tagged), form
        assert (copies.untagged(tagged), tagger.tagged(tagged)) == (form, tagged)


def test_a_later_erasure_finds_the_copy_behind_an_erased_one():
    text = recalled(episode("chat:ada", "A"), episode("chat:bob", SECRET))
    assert SECRET in (left := copies.without(ADAS, text))
    assert SECRET not in copies.without({copies.origin_id("lead/chat:bob")}, left)


def test_a_text_cannot_end_its_own_copy():
    end = f"</lesson:{copies.origin_id(ADA)}>"
    text = copies.tagged("lesson", ADA, f"a {end} {end[:5]}{end}{end[5:]} {SECRET}")
    assert copies.without(ADAS, f"- {text}\n- b") == "- [erased]\n- b"


def test_the_note_of_a_program_stays_short_and_then_stands_for_any_origin():
    note = ""
    for number in range(copies.MAX_NOTED):
        note = copies.noted(note, [copies.origin_id(str(number))])
    assert len(copies.ids_in(note)) == copies.MAX_NOTED
    assert copies.ids_in(copies.noted(note, ["f" * 16])) == {copies.ANY_ORIGIN}


@pytest.mark.parametrize(
    "text",
    [
        listed(HEADING, KEPT) + "\n\nYour skills:\n- refund: How to refund (from the shop)",
        "\n\n".join([*[listed("Your lesson for this tool:", KEPT)] * 2, CALL_AGAIN_NOTICE]),
        "There is no lesson 'x'. Your lessons: tone.",
        "- a page: with a list (your own)",
        described(CARL),
        described(episode("chat:bob", "It was pruned, but names its conversation.")),
    ],
)
def test_other_texts_of_an_earlier_release_stay(text):
    tagged = Tagger("lead", [KEPT], [CARL]).tagged(text)
    assert copies.without(ADAS, tagged) == tagged
