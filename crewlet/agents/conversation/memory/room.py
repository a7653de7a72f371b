"""Decides how many bytes of earlier turns a seat keeps.

Each round of a turn sends the history again, and pays for it from the turn's `max_tokens` and
`max_cost_usd`. With a small limit, a full history would leave too little for the work.
"""

from collections.abc import Iterable
from typing import Final

from crewlet.agents.conversation.memory.dialogue import FRAME_BYTES
from crewlet.agents.conversation.memory.kept import MAX_BYTES
from crewlet.agents.conversation.rows import TurnSummary
from crewlet.agents.models.prices import price_list
from crewlet.agents.models.reply import BYTES_PER_TOKEN
from crewlet.company import Company
from crewlet.events.phases import Round

ASSUMED_ROUNDS: Final = 10
HISTORY_SHARE: Final = 0.25
"""The share of a turn's limits that the history may use, if it is sent in ASSUMED_ROUNDS rounds.

For a seat whose turns have fewer rounds, that number is used.
"""


async def affordable_bytes(company: Company, handle: str) -> int:
    """Return how many bytes of history the seat's limits pay for; MAX_BYTES without limits."""
    seat = company.seat(handle)
    handler = company.handler_of(seat) if seat else None
    if handler is None or (agent := handler.agent) is None:
        return MAX_BYTES
    tokens = MAX_BYTES // BYTES_PER_TOKEN
    model = company.models.get(agent.models[0])
    has_tools = model is None or model.endpoint.tools
    rounds = min(agent.rounds or ASSUMED_ROUNDS, ASSUMED_ROUNDS) if has_tools else 1
    fractions = [1.0]
    if agent.max_tokens:
        fractions.append(HISTORY_SHARE * agent.max_tokens / (rounds * tokens))
    if agent.max_cost_usd and model:
        # Priced for a request of a thousand tokens: a very long one may have a higher rate.
        prices = await price_list(model)
        first = prices.cost_usd(Round(input_tokens=1000)) or 0.0
        later = prices.cost_usd(Round(input_tokens=1000, cached_tokens=1000)) or 0.0
        if usd := (first + (rounds - 1) * later) * tokens / 1000:
            fractions.append(HISTORY_SHARE * agent.max_cost_usd / usd)
    return int(min(fractions) * MAX_BYTES)


def room_for(affordable: int, latest: Iterable[TurnSummary]) -> int:
    """Return the bytes for earlier turns, at most MAX_BYTES.

    That is `affordable`, but at least the size of the summaries `latest`.
    """
    texts = (text for turn in latest for text in (turn.received, turn.answer or ""))
    least = sum(FRAME_BYTES + len(text.encode(errors="replace")) for text in texts)
    return min(max(affordable, least), MAX_BYTES)
