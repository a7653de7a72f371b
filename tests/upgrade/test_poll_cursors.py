"""The cursors of `poll` lose their age."""

import asyncio

import pytest

from crewlet.broker.jetstream import names
from crewlet.features.landing.polling.cursors import CURSORS
from crewlet.features.landing.polling.upgrade import COPY_CURSORS, POLLS
from tests.broker.real import connected
from tests.upgrade.steps import run_step

pytestmark = [pytest.mark.real, pytest.mark.certifies(2711)]


def test_the_cursors_are_copied_and_a_company_without_any_gets_no_stream(tmp_path):
    async def main():
        async with connected(tmp_path) as client:
            await run_step(COPY_CURSORS, client.store)
            streams = await client._api.call("STREAM.NAMES")
            assert names.bucket(POLLS.name) not in streams["streams"]
            await client.store.put(POLLS, "a", b"cursor")
            for _ in range(2):
                await run_step(COPY_CURSORS, client.store)
            return {one.key: one.value for one in await client.store.list(CURSORS)}

    assert asyncio.run(main()) == {"a": b"cursor"}
