"""Decides which of the sizes that are known of a model's context counts. No I/O."""

from typing import Final

from crewlet.agents.models.prices import CONTEXT_TOKENS

SERVER_SIZE_CACHE_S: Final = 60.0
"""A server's size is asked for again after this time: its operator may have restarted it."""

OTHER_SIZE_CACHE_S: Final = 3600.0
"""The same for a size that an error stated, and for a model whose size is published."""


class ContextSize:
    """The context size of one model, from up to three sources.

    `stated` comes from the company file, and `published` from the package genai-prices. A size that
    the server reports replaces the published one, and can only lower the stated one.
    """

    def __init__(self, stated: int | None) -> None:
        self._stated = stated
        self.published: int | None = None
        self._served = 0  # the size that the server has reported, or 0
        self._until = float("-inf")  # the server is not asked again before this time
        self._may_ask = not stated

    @property
    def tokens(self) -> int:
        sizes = [size for size in (self._stated, self._served) if size]
        return min(sizes) if sizes else self.published or CONTEXT_TOKENS

    def is_due(self, now: float) -> bool:
        """Whether to ask the server for its list of models."""
        return now >= self._until and (self._may_ask or bool(self._served))

    def answered(self) -> None:
        """Note that the server has answered a request, so that it may be asked for the size again.

        Otherwise a server that has never reported a size is not asked a second time.
        """
        self._may_ask = not self._stated

    def listed(self, tokens: int | None, now: float) -> None:
        """Take the size in the server's list: 0 if it has none, None if there was no answer."""
        self._served = self._served if tokens is None else tokens
        self._may_ask = False
        self._until = now + (SERVER_SIZE_CACHE_S if self.published is None else OTHER_SIZE_CACHE_S)

    def learn(self, tokens: int, now: float) -> None:
        """Take the size that a request has shown."""
        if tokens != self._served:
            self._served = tokens
            self._until = now + OTHER_SIZE_CACHE_S
