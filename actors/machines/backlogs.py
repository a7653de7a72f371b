"""Remembers where the skipped messages of each conversation lie in a leased mailbox.

A consumer that has fetched enough of one conversation asks the mailbox to skip it, so that the
other conversations get through. The backlog of skipped messages takes two positions however long it
is, because its messages are read again when the consumer wants them.
"""

from collections.abc import Set

from msgspec import Struct


class _Backlog(Struct):
    """The conversation's messages above the position `after`, up to `last`."""

    after: int
    last: int


class Backlogs:
    """The backlogs of one mailbox. `skipped` has the conversations that the consumer skips now."""

    __slots__ = ("_backlogs", "skipped")

    def __init__(self) -> None:
        self.skipped: Set[str] = frozenset()
        self._backlogs: dict[str, _Backlog] = {}

    def __bool__(self) -> bool:
        """Whether a message's conversation can decide what becomes of it."""
        return bool(self.skipped or self._backlogs)

    def add(self, conversation: str, previous: int, position: int) -> bool:
        """Put a new message into its conversation's backlog. Return False if it may be handed out.

        `previous` is the position of the mailbox's message before it. A conversation that is no
        longer skipped still adds to its backlog, or the new message would overtake the older ones.
        """
        if (backlog := self._backlogs.get(conversation)) is not None:
            backlog.last = max(backlog.last, position)
        elif conversation in self.skipped:
            self._backlogs[conversation] = _Backlog(previous, position)
        return conversation in self._backlogs

    @property
    def first(self) -> int | None:
        """The lowest position that a message of any backlog may have."""
        return min((one.after + 1 for one in self._backlogs.values()), default=None)

    @property
    def wanted_after(self) -> int | None:
        """The position after which to read again; None if each backlog is skipped."""
        if not self._backlogs:
            return None
        return min((one.after for one in self._wanted().values()), default=None)

    def wants(self, conversation: str, position: int) -> bool:
        """Whether the message is in a backlog that is not skipped."""
        backlog = self._backlogs.get(conversation)
        if backlog is None or conversation in self.skipped:
            return False
        return backlog.after < position <= backlog.last

    def taken_through(self, position: int) -> None:
        """Note that each wanted message from `wanted_after` up to `position` has been taken."""
        for conversation, backlog in self._wanted().items():
            backlog.after = max(backlog.after, position)
            if backlog.after >= backlog.last:
                del self._backlogs[conversation]

    def forget_above(self, position: int) -> None:
        """Forget the backlogs that lie wholly above `position`."""
        kept = self._backlogs.items()
        self._backlogs = {name: one for name, one in kept if one.after < position}

    def _wanted(self) -> dict[str, _Backlog]:
        return {name: one for name, one in self._backlogs.items() if name not in self.skipped}
