"""A server that hangs, dies, prints garbage, answers too much or changes its list."""

import asyncio
import tracemalloc

import pytest

from crewlet.common import redaction
from crewlet.turns.contract.tool import ToolsUnavailable
from tests.agents.tools.servers import Seats, alive, starts, tiny, until

pytestmark = [pytest.mark.real, pytest.mark.certifies(316)]


@pytest.mark.parametrize("writes", [False, True])
@pytest.mark.parametrize(
    ("tool", "arguments", "sentence"),
    [
        ("die", {}, "exited with code 1; its stderr ends with: out of luck"),
        ("garbage", {"lines": 5000}, "printed 1000 lines without an MCP message"),
        ("error", {"code": -32603}, "answered with an error: no error today"),
    ],
)
def test_a_lost_call_is_unknown_only_if_it_writes(tmp_path, tool, arguments, sentence, writes):
    async def main():
        async with Seats({"t": tiny(tmp_path, write=[tool] if writes else [])}) as seats:
            result = await seats.call(f"t__{tool}", **arguments)
            assert result.failed and result.unknown == writes
            assert result.text.startswith(f"The tool server t {sentence}")
            assert not (await seats.call("t__comments")).failed

    asyncio.run(main())


def test_a_server_that_hangs_is_replaced(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path, timeout_s=0.3, write=["hang"])}) as seats:
            result = await seats.call("t__hang")
            assert result.unknown and "did not answer within 0.3 s" in result.text
            await until(lambda: not alive(starts(tmp_path)[0]))
            await seats.call("t__comments")
            assert len(starts(tmp_path)) == 2

    asyncio.run(main())


def test_a_refused_write_is_known_to_have_no_effect(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path, write=["error", "comment"])}) as seats:
            for result in (
                await seats.call("t__error", code=-32602),
                await seats.call("t__comment", text="\ud800"),
                await seats.call("t__missing"),
            ):
                assert result.failed and not result.unknown
                assert result.text.startswith("The call was not made")

    asyncio.run(main())


def test_a_banner_and_stray_lines_are_skipped(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path, env={"START": "banner"})}) as seats:
            assert not (await seats.call("t__garbage", lines=5)).failed

    asyncio.run(main())


def test_an_answer_of_50_mb_is_never_held_and_fails_only_its_call(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path)}) as seats:
            await seats.names()
            tracemalloc.start()
            try:
                big, small = await asyncio.gather(
                    seats.call("t__big", size=50_000_000), seats.call("t__big", size=3)
                )
                peak = tracemalloc.get_traced_memory()[1]
            finally:
                tracemalloc.stop()
            assert big.failed and "more than 2 MiB" in big.text and small.text == "xxx"
            assert peak < 10_000_000 and len(starts(tmp_path)) == 1
            long = await seats.call("t__big", size=200_007)
            assert long.text.endswith("x\n[7 more characters were dropped]")

    asyncio.run(main())


def test_500_tools_are_listed_and_only_a_few_may_be_offered(tmp_path):
    async def main():
        many = tiny(tmp_path, env={"EXTRA_TOOLS": "500"})
        async with Seats({"t": {**many, "read": ["tool_499"]}}) as seats:
            assert await seats.names() == ["t__comment", "t__tool_499"]
        async with Seats({"t": many}) as seats:
            with pytest.raises(ToolsUnavailable, match=r"match 509 tools .* limit is 100"):
                await seats.names()
        async with Seats({"t": tiny(tmp_path, env={"EXTRA_TOOLS": "2001"})}) as seats:
            with pytest.raises(ToolsUnavailable, match="lists more than 2000 tools"):
                await seats.names()

    asyncio.run(main())


@pytest.mark.parametrize("notify", [True, False])
def test_a_changed_list_is_read_again(tmp_path, notify):
    async def main():
        async with Seats({"t": tiny(tmp_path)}) as seats:
            assert not (await seats.call("t__change", notify=notify)).failed
            assert (await seats.call("t__change")).failed
            names = await seats.names()
            assert "t__added" in names and "t__change" not in names

    asyncio.run(main())


@pytest.mark.parametrize(
    ("keys", "sentence"),
    [
        ({"command": ["no-such-program"]}, "could not be started: no-such-program: No such file"),
        ({"env": {"START": "hang"}, "start_timeout_s": 0.2}, "did not answer within 0.2 s"),
        (
            {"env": {"START": "crash", "TOKEN": "${T}"}},
            "exited with code 1; its stderr ends with: Error: the token *** has expired",
        ),
    ],
)
def test_a_server_that_does_not_start_says_why(tmp_path, keys, sentence):
    async def main():
        async with Seats({"t": tiny(tmp_path, **keys)}, env={"T": "an-expired-token"}) as seats:
            redaction.register(seats.company.secrets())
            with pytest.raises(ToolsUnavailable) as error:
                await seats.names()
            assert str(error.value).startswith(f"the tool server t {sentence}")
            assert not any(map(alive, starts(tmp_path)))

    asyncio.run(main())
