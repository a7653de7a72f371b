"""Finds lessons and episodes in a text that a model was handed, and takes erased ones out. No I/O.

A *copy* is known by its form, which stored logs have too: so this follows `in_turn.lines_of`,
`episodes.described` and their headings, and must go on reading their earlier forms.

A copy stays only if it is known not to be the erased conversation's. Looking for the erased texts
would miss the copy of an episode or a lesson that the seat has dropped since.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final

from crewlet.agents.conversation.compaction import REMOVED
from crewlet.features.knowledge.learning.episodes import Episode, described
from crewlet.features.knowledge.learning.lesson import Lesson

GONE: Final = "[erased]"
GONE_EPISODE: Final = "# Turn of an erased conversation"
"""These stand in the place of a lesson or its key, and of an episode."""

SIGNS: Final = rb"Your lesson|# The skill |# Turn of "
"""A pattern that each stored row with a copy matches."""

_HEADING: Final = re.compile(
    r"Your lessons?(?: for this (?:tool|skill)|(?:,| that no person has reviewed,) oldest [^:]*):"
)
_SOURCE: Final = r" \((?:from .*?|your own|an old note)(?:, .*?)?\)"
_LESSON: Final = re.compile(rf"(.*){_SOURCE}")
_EPISODE: Final = re.compile(r"# Turn of [\d-]{10} [\d:]{5} UTC(?: (.+)\n)?")
_KEYS: Final = re.compile(r"(There is no lesson .*?\. Your lessons: )(.*?)(\.?)")

_CUT: Final = re.compile(r"(\n\[\d+ characters left out\]\n)")
"""Stands for the middle of a long result of a program's call."""

_LINE_END: Final = re.compile(
    rf"({_HEADING.pattern}|{_SOURCE}|{re.escape(GONE)}) (?=- |Not made)| (?=Your lessons? for)"
)
"""Where a line has ended, in a result that a compaction has put on one line."""


class Survivors:
    """The `lessons` and `episodes` that a seat keeps. `is_erased` takes a conversation's name."""

    def __init__(
        self,
        lessons: Sequence[Lesson],
        episodes: Sequence[Episode],
        is_erased: Callable[[str], bool],
    ) -> None:
        lines = (f"- {row.key}: {one.text}" for row in lessons for one in row.versions)
        self._lessons = "\n".join(lines)
        self._keys = {"none", *(part for row in lessons for part in row.key.split(", "))}
        self._episodes = "\n".join(_on_one_line(described(one)) for one in episodes)
        self._is_erased = is_erased

    def only(self, text: str) -> str:
        """Return the text without the copies of any others. A repeat changes nothing."""
        whole = text.removesuffix(REMOVED)
        ending = text[len(whole) :]
        if _EPISODE.match(whole) or whole.startswith(GONE_EPISODE):
            return self._of_episodes(whole) + ending
        if keys := _KEYS.fullmatch(whole):
            kept = (key if key in self._keys else GONE for key in keys[2].split(", "))
            return keys[1] + ", ".join(kept) + keys[3] + ending
        if ending:
            return self._of_lessons(_LINE_END.sub("\\1\n", whole)).replace("\n", " ") + ending
        return self._of_lessons(text)

    def _of_episodes(self, result: str) -> str:
        """Filter a result of `recall`, which has a paragraph for each episode."""
        pieces = _CUT.split(result)
        for index in range(0, len(pieces), 2):
            kept = (
                one if self._stays(one) else GONE_EPISODE for one in pieces[index].split("\n\n")
            )
            pieces[index] = "\n\n".join(kept)
        return "".join(pieces)

    def _stays(self, episode: str) -> bool:
        """Whether the episode, or this piece of it, is of another conversation or still kept."""
        heading = _EPISODE.match(episode)
        if heading and heading[1]:
            return not self._is_erased(heading[1])
        pieces = re.split(" (?=# Turn of )", _on_one_line(episode))
        return all(piece in self._episodes for piece in pieces)

    def _of_lessons(self, text: str) -> str:
        """Filter the lists of lessons. Each follows a heading, and has a line for each lesson."""
        if not (_HEADING.search(text) or text.startswith("# The skill ")):
            return text
        lines = text.split("\n")
        in_list = False
        has_cut = False
        for index, line in enumerate(lines):
            # A cut may have taken the heading, and the start of a line.
            if (in_list and line.startswith("- ")) or (has_cut and _LESSON.fullmatch(line)):
                lines[index] = line if self._has(line) else f"- {GONE}"
            else:
                in_list = _HEADING.fullmatch(line) is not None
                has_cut = has_cut or _CUT.fullmatch(f"\n{line}\n") is not None
        return "\n".join(lines)

    def _has(self, line: str) -> bool:
        """Whether this line, which may be cut at either end, shows a lesson that is kept."""
        lesson = _LESSON.fullmatch(line)
        return (lesson[1] if lesson else line) in self._lessons


def _on_one_line(text: str) -> str:
    return " ".join(text.split())
