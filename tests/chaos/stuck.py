"""Diagnostics for a failed run: the state of each seat that still has messages."""

import json
from typing import Any

from nats.errors import Error as NatsError

from crewlet import topics
from crewlet.broker.jetstream import names
from tests.chaos.fleet import Fleet


async def stuck(fleet: Fleet) -> list[str]:
    """For each such seat: its messages, what the broker stores, and what its owner reports."""
    waiting = set(fleet.waits_for())
    seats = {key.partition(".")[0] for key, id in fleet.recorded.sent.items() if id in waiting}
    owners = fleet.owners()
    lines = []
    for seat in sorted(seats):
        keys = [id for key, id in fleet.recorded.sent.items() if key.startswith(f"{seat}.")]
        left = [id for id in keys if id in waiting]
        lines.append(f"{seat} of {owners[seat]}: {len(left)} left of {len(keys)}: {left[:4]}")
        lines.append(f"  mailbox: {await _mailbox(fleet, seat)}")
        if owners[seat]:
            node = fleet.node(owners[seat])
            for verb, args in (("seat.show", {"handle": seat}), ("why", {"handle": seat})):
                lines.append(f"  {verb}: {json.dumps(await node.call(verb, **args))[:1500]}")
    lines.append(f"stream: {await _ask(fleet, f'STREAM.INFO.{names.AGENT}', ('state', 'cluster'))}")
    lines.append(f"stored: {await fleet.undeleted(0)}")
    return lines


async def _mailbox(fleet: Fleet, seat: str) -> str:
    """The oldest stored message of the seat's inbox, and its row of attempts."""
    topic = topics.inbox(seat)
    oldest = {"seq": 1, "next_by_subj": topic}
    row = {"last_by_subj": names.keys_of(names.ATTEMPTS_BUCKET, topic)}
    fields = ("message", "error")
    return (
        f"oldest {await _ask(fleet, f'STREAM.MSG.GET.{names.AGENT}', fields, oldest)}, "
        f"attempts {await _ask(fleet, f'STREAM.MSG.GET.{names.ATTEMPTS}', fields, row)}"
    )


async def _ask(fleet: Fleet, verb: str, fields: tuple[str, ...], request: Any = None) -> str:
    body = json.dumps(request or {}).encode()
    try:
        answer = await fleet.client.request(f"$JS.API.{verb}", body, timeout=5)
    except (NatsError, TimeoutError) as error:
        return repr(error)
    info: dict[str, Any] = json.loads(answer.data)
    return json.dumps({field: info[field] for field in fields if field in info})
