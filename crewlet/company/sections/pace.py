"""`rate` and `background`: how often a seat's turns start, and which slots they may take."""

from typing import Final

from msgspec import Struct

from crewlet.common.wording import counted
from crewlet.company.key import Key
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection


class Rate(Struct, frozen=True):
    """At most `turns` start within any `per_s` seconds."""

    turns: int
    per_s: float

    def __str__(self) -> str:
        return f"{counted(self.turns, 'turn')} in {self.per_s:g} s"


def read_rate(role: SectionValues) -> Rate | None:
    rate = role.record("rate")
    return None if rate is None else Rate(int(rate.number("turns", 1)), rate.number("per_s", 1))


SECTION: Final = CompanySection(
    tables={
        "role": {
            "rate": Key(
                shape="table",
                of="rate",
                default="no limit",
                about="How many turns may start in a period. Further messages wait.",
            ),
            "background": Key(
                shape="flag",
                default="false",
                example="true",
                about="Its work yields to chats and other seats, and leaves a node four slots.",
            ),
        },
        "rate": {
            "turns": Key(
                shape="integer",
                required=True,
                minimum=1,
                maximum=100_000,
                example="60",
                about="Turns that may start within any `per_s` seconds. Each attempt counts.",
            ),
            "per_s": Key(
                shape="number",
                required=True,
                minimum=0.01,
                maximum=24 * 3600,
                example="60",
                about="Length of the period, in seconds.",
            ),
        },
    },
)
