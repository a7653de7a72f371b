"""Finds the permissions that a migration lacks, by requests that change nothing.

A server does not list a user's permissions. It drops a request that they forbid, and reports that
subject in an error line.
"""

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

from crewlet.broker.coordination.store import Bucket
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.wire.api import CALL_TIMEOUT_S, Api, ApiError
from crewlet.errors import BrokerRefused

_NO_STREAM: Final = {"name": "not.a.name"}
"""The body of an update that changes nothing: the server refuses it for its wrong stream name."""

_NO_KEY: Final = "no-such-key"


async def check_permissions(
    api: Api, *, updated: Iterable[str], purged: Iterable[Bucket] = ()
) -> None:
    """Raise BrokerRefused unless these streams may be updated, and those of the buckets purged.

    Raises Unavailable if the server neither answers nor denies a request."""
    probes: dict[str, Mapping[str, Any]] = {f"STREAM.UPDATE.{one}": _NO_STREAM for one in updated}
    for bucket in purged:
        stream = names.bucket(names.log_of(bucket))
        probes[f"STREAM.PURGE.{stream}"] = {"filter": names.keys_of(bucket, _NO_KEY)}
    answers = [asyncio.create_task(_ask(api, verb, body)) for verb, body in probes.items()]
    try:
        await asyncio.sleep(0)  # each task sends its request
        await api.connection.barrier(
            CALL_TIMEOUT_S
        )  # a round trip, after which all denials have arrived
        if missing := api.connection.denied(f"$JS.API.{verb}" for verb in probes):
            raise BrokerRefused(
                "the broker's data must be migrated, and this NATS user may not publish to "
                f"{', '.join(missing)}. The migration has changed nothing: allow that, and start "
                "again"
            )
        await asyncio.gather(*answers)
    finally:
        for answer in answers:
            answer.cancel()
        await asyncio.gather(*answers, return_exceptions=True)


async def _ask(api: Api, verb: str, body: Mapping[str, Any]) -> None:
    with suppress(ApiError):  # a refusal shows that the request has reached JetStream
        await api.call(verb, body)
