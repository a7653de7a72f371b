"""Finds lessons and episodes in a text that a model was handed, and takes erased ones out. No I/O.

A *copy* is a lesson or an episode as it was shown to a model. Only its wording identifies it. So
the patterns here follow `in_turn.lines_of`, `episodes.described` and their headings, and must also
match the wording of earlier releases, which stored logs still have.

A copy stays only if it is known not to be the erased conversation's. Looking for the erased texts
would miss the copy of an episode or a lesson that the seat has dropped since.
"""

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
"""The result of `forget` for an unknown key, which lists the keys of the seat's lessons."""

_CUT: Final = re.compile(r"(\n\[\d+ characters left out\]\n)")
"""Stands for the middle of a long result of a program's call."""

_LINE_END: Final = re.compile(
    rf"({_HEADING.pattern}|{_SOURCE}|{re.escape(GONE)}) (?=- |Not made)| (?=Your lessons? for)"
)
"""Where a line has ended, in a result that a compaction has put on one line."""


class Survivors:
    """The `lessons` and `episodes` that a seat keeps after an erasure. Only their copies may stay.

    `is_erased` says whether a conversation's name is that of the erased one.
    """

    def __init__(
        self,
        lessons: Sequence[Lesson],
        episodes: Sequence[Episode],
        is_erased: Callable[[str], bool],
    ) -> None:
        lines = (f"- {row.key}: {one.text}" for row in lessons for one in row.versions)
        self._lessons = "\n".join(lines)
        # `forget` lists "none" if there is no lesson. A key may itself contain the separator.
        self._keys = {"none", *(part for row in lessons for part in row.key.split(", "))}
        self._episodes = "\n".join(_on_one_line(described(one)) for one in episodes)
        self._is_erased = is_erased

    def only(self, text: str) -> str:
        """Replace each copy whose lesson or episode does not survive. A repeat changes nothing."""
        body = text.removesuffix(REMOVED)
        ending = text[len(body) :]  # not empty if a compaction has shortened the text
        if _EPISODE.match(body) or body.startswith(GONE_EPISODE):
            return self._of_episodes(body) + ending
        if keys := _KEYS.fullmatch(body):
            kept = (key if key in self._keys else GONE for key in keys[2].split(", "))
            return keys[1] + ", ".join(kept) + keys[3] + ending
        if ending:  # the compaction has joined the lines, so split them for the filter
            return self._of_lessons(_LINE_END.sub("\\1\n", body)).replace("\n", " ") + ending
        return self._of_lessons(text)

    def _of_episodes(self, result: str) -> str:
        """Filter a result of `recall`, which has a paragraph for each episode."""
        pieces = _CUT.split(result)
        for index in range(0, len(pieces), 2):  # the odd pieces are the marks of cuts
            kept = (
                one if self._stays(one) else GONE_EPISODE for one in pieces[index].split("\n\n")
            )
            pieces[index] = "\n\n".join(kept)
        return "".join(pieces)

    def _stays(self, episode: str) -> bool:
        """Whether the episode, or this piece of it, is of another conversation or still kept."""
        heading = _EPISODE.match(episode)
        if heading and heading[1]:  # the heading names the episode's conversation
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
            # A lesson is an entry below a heading. After a cut, which may have taken the heading
            # and the start of a line, it is any line that ends with a lesson's source.
            if (in_list and line.startswith("- ")) or (has_cut and _LESSON.fullmatch(line)):
                lines[index] = line if self._shows_survivor(line) else f"- {GONE}"
            else:
                in_list = _HEADING.fullmatch(line) is not None
                has_cut = has_cut or _CUT.fullmatch(f"\n{line}\n") is not None
        return "\n".join(lines)

    def _shows_survivor(self, line: str) -> bool:
        """Whether this line, which may be cut at either end, shows a lesson that is kept."""
        lesson = _LESSON.fullmatch(line)
        return (lesson[1] if lesson else line) in self._lessons


def _on_one_line(text: str) -> str:
    return " ".join(text.split())
