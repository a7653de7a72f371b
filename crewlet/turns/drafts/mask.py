"""Masks secrets in a streamed text, where a secret may be split between two pieces.

To mask each piece alone would show both halves. So an end that could begin a secret is held back
until the next piece decides.
"""

import os
import re
from bisect import bisect_left
from typing import Final

from crewlet.common.redaction import OWN_TOKEN, known_secrets, redacted, registrations

_TOKEN_START: Final = "crewlet_"  # noqa: S105 - not a secret
_OPEN_TOKEN: Final = re.compile(rf"{_TOKEN_START}[a-z0-9_-]{{0,127}}\Z")


class DraftMask:
    """Holds back an end that could begin a secret.

    What `feed` has returned is always a start of what `redacted` makes of the whole text."""

    def __init__(self) -> None:
        self._held_back = ""
        self._learn()

    def feed(self, piece: str) -> str:
        """Return the text that this piece makes safe to show."""
        if self._version != _version_of_secrets():
            self._learn()
        text = self._held_back + piece
        cut = self._before_whole_secrets(text, self._open_end(text))
        self._held_back = text[cut:]
        return _well_formed(redacted(text[:cut], self._secrets))

    def _learn(self) -> None:
        """Load the known secrets, and index them by their first characters."""
        self._version = _version_of_secrets()
        self._secrets = known_secrets()
        self._starts = sorted([*self._secrets, _TOKEN_START])
        self._longest = max(map(len, self._starts))
        self._initial = re.compile("|".join(sorted({re.escape(one[0]) for one in self._starts})))

    def _open_end(self, text: str) -> int:
        """Return the index from which the text is held back, because it may be incomplete.

        That is the longest end of the text that is the start of a secret, or half a character.
        """
        cut = len(text)
        if "\ud800" <= text[-1:] <= "\udbff":  # JSON may split a character into two escapes
            cut -= 1
        if token := _OPEN_TOKEN.search(text):
            cut = token.start()
        for initial in self._initial.finditer(text, max(0, len(text) - self._longest), cut):
            end = text[initial.start() :]
            at = bisect_left(self._starts, end)
            if at < len(self._starts) and self._starts[at].startswith(end):
                return initial.start()
        return cut

    def _before_whole_secrets(self, text: str, cut: int) -> int:
        """Move the cut until it splits no secret. The end of one may be the start of another."""
        if not 0 < cut < len(text):
            return cut
        tokens = [token[0] for token in OWN_TOKEN.finditer(text)]
        while True:
            starts = [_start_across(text, cut, one) for one in (*self._secrets, *tokens)]
            if (earliest := min(starts, default=cut)) == cut:
                return cut
            cut = earliest


def _start_across(text: str, cut: int, secret: str) -> int:
    """Where the secret starts if the cut would split it, else the cut."""
    start = text.find(secret, max(0, cut - len(secret) + 1), cut + len(secret) - 1)
    return cut if start < 0 else start


def _version_of_secrets() -> tuple[int, int]:
    """Return a value that changes with each new secret.

    It tells when to call `known_secrets` again, which is too slow to call for each piece.
    """
    return registrations(), len(os.environ)


def _well_formed(text: str) -> str:
    """Join the halves of a character, and replace a lone one: JSON cannot hold it."""
    if text.isascii():
        return text
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
