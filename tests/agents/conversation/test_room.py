"""A long history does not use up the limits of a turn. The jobs finished in 0.7.0."""

import json
from datetime import timedelta
from unittest.mock import patch

import pytest

from actors.system import run_virtual
from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.memory.dialogue import bytes_of
from crewlet.agents.conversation.memory.kept import gap_in
from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.memory.room import affordable_bytes
from crewlet.agents.conversation.rows import End, Said
from crewlet.company import parse_company
from crewlet.testing import ScriptedModel, Step, company
from tests.agents.conversation.costs import words
from tests.agents.conversation.talks import GAP
from tests.agents.conversation.test_kept import HOUR, NOW, answer, turn

pytestmark = pytest.mark.certifies(2203)

PRICE = {"input": 3, "output": 15}


def file_with(limit, price=PRICE):
    model = {"openai": "m", "base_url": "http://m.test/v1", "context_tokens": 200_000}
    dev = {"name": "Dev", "handler": {"agent": {"models": ["m"], **limit}}}
    models = {"m": model | {"price": price}}
    return json.dumps({"name": "Acme", "project": "ENG", "models": models, "roles": [dev]})


@pytest.mark.parametrize(
    ("limit", "price", "size"),
    [
        ({}, PRICE, 64_000),
        ({"max_tokens": 80_000}, PRICE, 8000),
        ({"max_tokens": 640_000}, PRICE, 64_000),
        ({"max_tokens": 80_000, "rounds": 2}, PRICE, 40_000),
        ({"max_tokens": 80_000, "rounds": 50}, PRICE, 8000),
        ({"max_cost_usd": 0.24}, PRICE, 8000),
        ({"max_cost_usd": 0.24, "max_tokens": 40_000}, PRICE, 4000),
        ({"max_cost_usd": 0.4}, PRICE | {"cached": 0.3}, 64_000),
        ({"max_cost_usd": 0.01}, {"input": 0, "output": 0}, 64_000),
    ],
)
def test_ten_rounds_spend_a_quarter_of_a_limit_on_the_history(limit, price, size):
    found = parse_company(file_with(limit, price), env={})
    assert run_virtual(lambda: affordable_bytes(found, "dev")) == pytest.approx(size, abs=1)


@pytest.mark.parametrize("limit", [{"max_tokens": 80_000}, {"max_cost_usd": 0.24}])
def test_a_model_without_tools_pays_for_one_round(limit):
    """It has no `read_more`, so what is cut is lost to it."""
    file = json.loads(file_with(limit))
    file["models"]["m"]["tools"] = False
    found = parse_company(json.dumps(file), env={})
    assert run_virtual(lambda: affordable_bytes(found, "dev")) == 64_000


def test_the_smallest_limit_keeps_about_twenty_turns_and_names_the_gap():
    state = LogState()
    for n in range(24):
        rows = Said(message=answer(words(n, 700))), End(answer=words(n, 700))
        turn(state, NOW + 2 * n * HOUR, words(n, 100), *rows, affordable=1)
        assert sum(map(bytes_of, state.start.previous)) < 23_000
    assert gap_in(state.messages) and sum(map(bytes_of, state.start.previous)) > 16_000


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit", "minutes"),
    [({"max_tokens": 80_000}, 120), ({"max_tokens": 80_000}, 1), ({"max_cost_usd": 0.25}, 120)],
)
def test_six_look_ups_finish_after_forty_messages(limit, minutes, tmp_path):
    looks = [Step("work_list", {"limit": n + 1}) for n in range(6)]
    model = ScriptedModel(*(words(n, 700) for n in range(40)), *looks, "Found it.")

    async def main():
        async with company(file, model=model) as co:

            def now(session):
                return co.node.clock.now() + timedelta(minutes=minutes * len(co.turns))

            with patch.object(AgentSession, "_now", now):
                for n in range(40):
                    await co.request("dev", words(n, 300), conversation="c")
                    assert n > 20 or GAP not in model.requests[-1].text
                assert await co.request("dev", "Look it up", conversation="c") == "Found it."

    file = tmp_path / "company.yaml"
    file.write_text(file_with(limit))
    run_virtual(main)
    last = model.requests[-1].text
    assert GAP in last and "reached its limit" not in last
    assert all(words(n, 300) in last for n in (0, *range(20, 40)))
