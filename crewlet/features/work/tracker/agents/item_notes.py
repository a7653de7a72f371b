"""Tells a turn what its item's blockers, parents and dropped children mean for its work. No I/O."""

from collections.abc import Sequence
from typing import Final

from crewlet.agents.prompt import FeatureBriefing
from crewlet.company import Company
from crewlet.features.work.tracker.goal_words import words_among
from crewlet.features.work.tracker.reads.surroundings import Addition, Drop, Surroundings
from crewlet.sources.mentions import has_question
from crewlet.turns.contract.branch import listed

MAX_LIST_CHARS: Final = 4000
"""The most characters for the texts of the goals, and again for those of the blockers.

The limit matters because no later compaction of the conversation shortens these texts.
"""

MAX_ADDITIONS: Final = 10
"""How many of people's latest comments and edits on the item's goals (its parents) are shown."""


def notes_on(key: str, surroundings: Surroundings, company: Company) -> FeatureBriefing:
    """Return instructions about the item `key`, and the texts that they refer to as data.

    The instructions name only items' keys, which the node makes. Titles and comments go into the
    data, because anyone may have written them.
    """
    sentences = []
    blockers = [f"{one.key} is open: {one.title}" for one in surroundings.waits_for]
    blockers += map(_describe_drop, surroundings.drops)
    if waits_for := [one.key for one in surroundings.waits_for]:
        sentences.append(
            f"{key} is blocked by {listed(waits_for)}. Its work waits: do not start or close it, "
            "unless a person tells you to start now. Answer what was asked. The end of its last "
            "blocker wakes its assignee."
        )
    if dropped := [one.key for one in surroundings.drops]:
        sentences.append(
            f"Of the blockers of {key}, these were dropped and not done: {listed(dropped)}. "
            f"If {key} needs their result, ask a person before you do its work."
        )
    if parts := [one.key for one in surroundings.dropped_parts]:
        blockers += map(_describe_drop, surroundings.dropped_parts)
        sentences.append(
            f"A person has dropped {listed(parts)}, so that work is not missing from {key}. "
            "Do not file it again or replace it, unless a person asks for that."
        )
    additions = words_among(surroundings.additions, company)
    if additions:
        goals = listed(list(dict.fromkeys(one.goal for one in additions)))
        sentences.append(
            f"Since {key} was filed, people have added to its goal ({goals}). "
            f"What they wrote is below, and may correct the description of {key}."
        )
    if (earlier := len(additions) - MAX_ADDITIONS) > 0:
        sentences.append(f"{earlier} earlier additions are left out; `work_get` has them.")
    texts = [
        *_fit_as_list(blockers),
        *_fit_as_list([_describe_goal_addition(one) for one in additions[-MAX_ADDITIONS:]]),
    ]
    return FeatureBriefing(" ".join(sentences), "\n".join(texts))


def _describe_drop(drop: Drop) -> str:
    reason = f"{drop.by} wrote:\n{drop.reason}" if drop.reason else "No reason was given."
    return f"{drop.key} was dropped by {drop.by}: {drop.title}\n{reason}"


def _describe_goal_addition(one: Addition) -> str:
    act = one.act
    start = f"{act.at:%Y-%m-%d %H:%M} UTC, {act.by}"
    if act.field != "comment":
        field = "title" if act.field == "title" else "description"
        return f"{start} changed the {field} of {one.goal}. {one.text}"
    is_reply = one.is_answer or has_question(one.before)
    question = f"\nThe comment before it: {one.before}" if is_reply else ""
    return f"{start} wrote on {one.goal}:\n{one.text}{question}"


def _fit_as_list(texts: Sequence[str]) -> list[str]:
    """Return the texts as list items that together fit into MAX_LIST_CHARS.

    Short texts stay whole, and the long ones share the rest. A text's further lines are indented,
    so that it cannot pose as another item.
    """
    chars_left = MAX_LIST_CHARS
    shares = {}
    for rank, index in enumerate(sorted(range(len(texts)), key=lambda n: len(texts[n]))):
        shares[index] = min(len(texts[index]), chars_left // (len(texts) - rank))
        chars_left -= shares[index]
    cut = (
        text if len(text) == shares[n] else f"{text[: shares[n]]} [cut; `work_get` has all]"
        for n, text in enumerate(texts)
    )
    return ["- " + "\n  ".join(text.splitlines()) for text in cut]
