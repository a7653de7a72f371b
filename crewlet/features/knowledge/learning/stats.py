"""The verbs that show a seat's episodes, and its counts by week."""

from typing import Final

from msgspec import Struct

from actors.admin import Caller
from crewlet.features.knowledge.learning.episodes import Episode, Episodes, learns
from crewlet.features.knowledge.learning.tally import tally_of
from crewlet.framework.feature import Host
from crewlet.framework.operation import OfSeat, Rows, Verbs, agent_of

VERBS: Final = Verbs[Host]()


class OfSeats(Struct, frozen=True, forbid_unknown_fields=True):
    seat: str = ""


class WeekRow(Struct, frozen=True, kw_only=True):
    """One seat's week, such as `2026-W13`. Only seats with the key `learning` are counted."""

    seat: str
    week: str
    turns: int
    corrections: int
    failed_calls: int
    usd_per_turn: float
    reflections: int
    reflection_usd: float
    cost_guessed: bool = False


@VERBS.add(
    "lesson.stats", OfSeats, route="GET /lessons/stats", about="Learning by week", row=WeekRow
)
async def stats(host: Host, args: OfSeats, caller: Caller) -> Rows:
    company = host.company()
    for seat in [agent_of(company, args.seat)] if args.seat else company.agents():
        weeks = (await tally_of(host, seat.handle)).weeks if learns(host, seat.handle) else {}
        for label, week in weeks.items():
            yield WeekRow(
                seat=seat.handle,
                week=label,
                turns=week.turns,
                corrections=week.corrections,
                failed_calls=week.failed_calls,
                usd_per_turn=round(week.cost_usd / max(1, week.turns), 6),
                reflections=week.reflections,
                reflection_usd=round(week.reflection_usd, 6),
                cost_guessed=week.cost_guessed,
            )


@VERBS.add(
    "seat.episodes",
    OfSeat,
    people_only=True,
    route="GET /seats/{handle}/episodes",
    about="What a seat's last turns did",
    row=Episode,
)
async def episodes(host: Host, args: OfSeat, caller: Caller) -> Rows:
    agent_of(host.company(), args.handle)
    for episode in await Episodes(host).of_seat(args.handle):
        yield episode
