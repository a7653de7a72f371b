"""The parts of the `agents` benchmark that keep its figures honest."""

import asyncio

import pytest

from benchmarks import agents
from benchmarks.agent_loops import Loop
from benchmarks.agent_servers import DONE, READ, RESULT, answer_to, prompt_for
from benchmarks.median import median_of
from benchmarks.page import Result
from benchmarks.peers import agent_libraries
from benchmarks.report import Row


def answer_after(*results: str) -> dict:
    messages = [{"role": "user", "content": prompt_for(READ, 2)}]
    messages += [{"role": "tool", "content": text} for text in results]
    return answer_to({"messages": messages, "tools": [{"function": {"name": f"board__{READ}"}}]})


def test_the_endpoint_is_done_only_after_all_calls_succeeded() -> None:
    assert answer_after(RESULT)["tool_calls"][0]["function"]["name"] == f"board__{READ}"
    assert answer_after(RESULT, RESULT)["content"] == DONE
    assert answer_after(RESULT, "refused")["content"] == "a call failed: refused"


@pytest.mark.parametrize("job", [agents._turn, agents._calls])
def test_failed_work_gives_no_figure(job) -> None:
    class Failing(Loop):
        async def answer(self, *arguments: str) -> str:
            return "refused"

        call = answer

    with pytest.raises(RuntimeError, match="refused"):
        asyncio.run(job(Failing(), READ, 1))


def test_an_absent_peer_has_a_note(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(agent_libraries, "find_spec", lambda name: None)
    assert all(".[bench]" in agent_libraries.missing(name) for name in agent_libraries.PEERS)


def test_the_median_takes_only_runs_of_one_commit() -> None:
    def run(value: float, commit: str = "abc") -> Result:
        return Result("agents", commit, "2 cores", [Row("crewlet", "round", "ms", value)])

    assert median_of([run(9), run(1), run(2)]).rows == run(2).rows
    with pytest.raises(ValueError, match="commit"):
        median_of([run(1), run(2, "def")])
