"""Counts a turn's rounds, tokens and cost, and decides when its limits end it. No I/O."""

from typing import Final

from msgspec import Struct

LAST_ANSWER_AT: Final = 0.9
"""The share of a limit from which the model is asked for its last answer."""


class Progress(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The state of the loop. It is logged with each answer, so that a retry goes on from it.

    - `rounds`, `tokens`, `usd`: what the turn has used, in all its attempts.
    - `round_tokens`, `round_usd`: what its latest round used.
    - `events`: how many events the model had been shown when it answered.
    - `last`: the model was told that this answer is its last.
    - `was_cut`: an answer was cut off at the length limit.
    - `remind`: the turn was addressed on a vendor's site, and the reminder to write is unused.
    - `unreadable`: the ids of this answer's calls whose arguments were no JSON object.
    - `was_empty`: the latest answer had no text and no call, and the model was asked again.
    - `read_tokens`, `read_bytes`: the input tokens that the server counted for a request, and that
      request's size. They stay as they are if a later request is larger and its count is not.
    """

    rounds: int = 0
    tokens: int = 0
    usd: float = 0.0
    round_tokens: int = 0
    round_usd: float = 0.0
    events: int = 0
    last: bool = False
    was_cut: bool = False
    remind: bool = False
    unreadable: tuple[str, ...] = ()
    was_empty: bool = False
    read_tokens: int = 0
    read_bytes: int = 0


class Limits(Struct, frozen=True, kw_only=True):
    """The limits of one turn. For tokens and money, 0 means no limit."""

    rounds: int
    tokens: int = 0
    usd: float = 0.0

    def stop_reason(self, used: Progress) -> str:
        """Return why the model gets no further round, or ''."""
        if used.rounds >= self.rounds:
            return f"the model made no reply in {self.rounds} rounds"
        is_spent = used.last or 0 < self.tokens <= used.tokens or 0 < self.usd <= used.usd
        if not is_spent:
            return ""
        # Name the limit of which the larger share is used.
        if self.usd and (not self.tokens or used.usd / self.usd > used.tokens / self.tokens):
            return f"the model made no reply within `max_cost_usd`: {used.usd:.4f} USD are used"
        return f"the model made no reply within `max_tokens`: {used.tokens:,} tokens are used"

    def nearly_spent(self, used: Progress) -> bool:
        """Whether the tokens or the money suffice for one more answer only."""
        return _near(used.tokens, used.round_tokens, self.tokens) or _near(
            used.usd, used.round_usd, self.usd
        )

    def in_last_round(self, used: Progress) -> bool:
        """Whether one round is left. A turn's only round does not count: it may use tools."""
        return 0 < used.rounds == self.rounds - 1


def _near(used: float, per_round: float, limit: float) -> bool:
    """Whether a limit is nearly spent: above LAST_ANSWER_AT, or too close for two more rounds.

    The second test is needed because a large round would jump over the threshold.
    """
    return limit > 0 and (used >= LAST_ANSWER_AT * limit or used + 2 * per_round > limit)
