"""`Node.request` refuses the time limits that the client refuses."""

import pytest

from tests.node.operated import on_nodes


@pytest.mark.parametrize("limit", [None, "5", 0, float("nan")])
def test_a_wrong_time_limit_is_named(limit):
    async def test(one):
        with pytest.raises(ValueError, match=f"timeout_s={limit!r} must be a positive number"):
            await one.node.request("dev", "hello", timeout_s=limit)

    on_nodes(test)
