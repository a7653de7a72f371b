"""A hold that the last release has stored on the work of a chat lasts as long as that work."""

import asyncio

import pytest

from tests.upgrade.samples import chat_holds
from tests.upgrade.test_kills import Run, StoppedClock, contents, migrated, opened

pytestmark = [pytest.mark.real, pytest.mark.long]


def expires(found):
    (values,) = (values for subject, values in found.items() if ".landings.branch." in subject)
    return values[-1][1]


def test_a_refusal_of_the_last_release_loses_its_age(tmp_path, cleanup):
    async def main(sample):
        async with opened(sample) as broker:
            assert expires(await contents(broker))
        assert not expires(await migrated(sample, tmp_path / "new", Run(StoppedClock())))

    asyncio.run(main(chat_holds.write(tmp_path, cleanup)))
