"""Tells a person which items now merge by themselves, ask or are held after their act. No I/O."""

from collections.abc import Mapping, Sequence
from typing import Final

from crewlet.features.supervision.merge_states.reading import StateReading

MAX_LISTED_KEYS: Final = 10
"""The most keys that one sentence lists."""

NOT_IN_TASK: Final = (
    "A message's text sets no automerge here; use `--automerge`, or the form's box."
)

# The words after one key, and after several.
_BECOMES: Final = {
    "asks": ("will now ask you", "will now ask you"),
    "held": ("is now held", "are now held"),
    "merges": ("now merges by itself", "now merge by themselves"),
}
_STAYS: Final = {
    "asks": ("will still ask you", "will still ask you"),
    "held": ("is still held", "are still held"),
}


def effect_of(before: Mapping[str, StateReading], after: Mapping[str, StateReading]) -> str:
    """Name the items whose state has changed, and those that a new `automerge` has not freed.

    The text has only keys and fixed words, so it may be posted where strangers read. It may be ''.
    """
    becomes: dict[str, list[str]] = {state: [] for state in _BECOMES}
    stays: dict[str, list[str]] = {state: [] for state in _BECOMES}
    ended = []
    changed = [key for key, new in after.items() if before.get(key, new) is not new]
    for key in sorted(changed, key=_by_number):
        old, new = before[key].state, after[key].state
        if old is None or new is None:
            continue
        if old.state != new.state:
            becomes[new.state].append(key)
        elif _automerges(after[key]) - _automerges(before[key]):
            stays[new.state].append(key)
        if old.automerge and not new.automerge:
            ended.append(key)
    sentences = [
        f"{_listed(keys)} {phrases[len(keys) > 1]}."
        for wording, found in ((_BECOMES, becomes), (_STAYS, stays))
        for state, phrases in wording.items()
        if (keys := found[state])
    ]
    if ended:
        sentences.append(f"Automerge has ended for {_listed(ended)}.")
    return " ".join(sentences)


def no_such_items(keys: Sequence[str]) -> str:
    return f"That has not refused {_listed(keys)}: no open item has that key."


def _automerges(reading: StateReading) -> set[str]:
    return {one.id for one in reading.acts if one.effect == "automerge"}


def _by_number(key: str) -> tuple[str, int]:
    project, _, number = key.rpartition("-")
    return project, int(number)


def _listed(keys: Sequence[str]) -> str:
    if (more := len(keys) - MAX_LISTED_KEYS) > 0:
        return f"{', '.join(keys[:MAX_LISTED_KEYS])} and {more} more"
    return f"{', '.join(keys[:-1])} and {keys[-1]}" if len(keys) > 1 else keys[0]
