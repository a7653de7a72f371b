"""A listing of a stream's headers reads each page, and ends if messages went meanwhile."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from crewlet.broker.jetstream.header_reader import PAGE_SIZE, HeaderReader
from tests.guards.virtual import virtual


@pytest.mark.parametrize(
    ("counted", "pages"),
    [
        (PAGE_SIZE + 1, [PAGE_SIZE, 1]),
        (PAGE_SIZE + 5, [PAGE_SIZE, 2]),
        (PAGE_SIZE, [PAGE_SIZE]),
        (3, [0]),
        (0, []),
    ],
)
@virtual
async def test_the_read_ends_at_the_count_or_at_a_short_page(counted, pages):
    reader = HeaderReader(SimpleNamespace(call=AsyncMock(return_value={"num_pending": counted})))
    reader._page = AsyncMock(side_effect=[[object()] * size for size in pages])
    assert len(await reader.read("STREAM", "subject.>", 1)) == sum(pages)
