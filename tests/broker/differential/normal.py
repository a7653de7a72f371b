"""Restrictions on scripts and allowed differences between the brokers, each with its reason."""

from collections.abc import Sequence
from typing import Final

from actors.delivery import Delivery, Mailbox, Retry, Verdict
from crewlet.broker.port import CompanyBroker

ONE_AT_A_TIME: Final = "a fetch is outstanding"
"""Both brokers refuse a second fetch while one is parked, as the port requires. Scripts avoid it
because on JetStream the refusal also ends the parked fetch's pull (test_cases.py).
"""


def settled_in_order(
    verdicts: list[tuple[Delivery, Verdict]],
) -> list[tuple[Delivery, Verdict]]:
    """Sort the retries of one settlement by position.

    Both brokers redeliver retries that are due together by position (JetStream sorts those of one
    timer tick). Sending them in that order keeps the result equal if a tick falls between two.
    """
    retries = iter(
        sorted(
            (pair for pair in verdicts if isinstance(pair[1], Retry)),
            key=lambda pair: pair[0].position,
        )
    )
    return [next(retries) if isinstance(pair[1], Retry) else pair for pair in verdicts]


async def owners_begin_again(client: CompanyBroker, boxes: Sequence[Mailbox]) -> list[int]:
    """Reclaim each mailbox after a broker restart, as its owner would.

    nats-server loses its redelivery queue in a restart, so these messages would otherwise wait
    until their ack window ends.
    """
    return [await client.reclaim(box) for box in boxes]
