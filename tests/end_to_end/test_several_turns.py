"""A seat with several turns on a real fleet of three, through a hand-off and a kill in mid-turn."""

import json
import re
import threading
from collections import Counter
from pathlib import Path

import pytest

from tests.broker.ports import free_ports
from tests.doubles import Answer, Vendor
from tests.end_to_end.harness import Company, until
from tests.end_to_end.test_drill import MEMBER, fleet, run

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]

COMPANY = """
name: Acme
project: ENG
models:
  main: {openai: tiny, base_url: "URL/v1", price: {input: 1, output: 10}}
tools:
  board: {command: [%(python)s, -S, SERVER, %(record)s], write: [comment]}
roles:
  - {name: Ada, kind: human}
  - {name: Dev, max_concurrent: 3, handler: {agent: {models: [main]}}, budget: {day: 50 USD}}
"""
WITHIN_S = 120


class Model:
    """Each job makes one write, and then waits for its answer until it is `finished`."""

    def __init__(self):
        self.asking = Counter()
        self._ends = {f"job-{name}": threading.Event() for name in "abcdez"}

    def __call__(self, asked):
        job = re.search(r"job-\w", json.dumps(asked.body))[0]
        if not any(one["calls"] for one in asked.messages):
            return Answer(calls=[("board__comment", {"text": job})])
        self.asking[job[-1]] += 1
        self._ends[job].wait(5 * WITHIN_S)
        return f"Done with {job}."

    def finish(self, names):
        for name in names:
            self._ends[f"job-{name}"].set()


@pytest.fixture
def model():
    return Model()


@pytest.fixture
def members(tmp_path, model):
    server = Path(__file__).parents[1] / "agents/tools/tiny_server.py"
    ports = free_ports(3)
    peers = ", ".join(f'"127.0.0.1:{port}"' for port in ports)
    with Vendor(model).serving() as vendor:
        text = COMPANY.replace("URL", vendor.url).replace("SERVER", str(server))
        companies = []
        for number, port in enumerate(ports, 1):
            (folder := tmp_path / str(number)).mkdir()
            (folder / "node.yaml").write_text(MEMBER % (number, tmp_path / "b", 3, port, peers))
            companies.append(Company(folder, text))
            companies[-1].file = companies[0].file
        yield companies
        model.finish("abcdez")


def turns_on(node):
    running = node.call("status")[0]["running"]
    return {turn["conversation"].partition(":")[2]: turn["turn_id"] for turn in running}


@pytest.mark.certifies(880, 882, 883)
def test_turns_at_once_survive_a_hand_off_and_a_kill_with_each_write_once(members, model):
    with fleet(members) as nodes:

        def assign(name, priority="normal"):
            item = {"title": f"job-{name}", "assignee": "dev", "priority": priority}
            nodes[0].call("state.write", verb="work.new", args=item)

        def wait_for(names):
            until(lambda: model.asking == Counter(names), WITHIN_S, why=f"requests for {names}")

        assign("a")
        assign("b")
        wait_for("ab")
        assign("c", "low")
        assign("d")
        assign("e", "urgent")
        nodes[0].call("send", handle="dev", text="job-z", conversation="z")
        wait_for("abz")
        owner, heir, third = sorted(nodes, key=lambda node: not turns_on(node))
        assert turns_on(owner).keys() == {"ENG-1", "ENG-2", "z"}
        until(lambda: len(third.call("seat.waiting", handle="dev")) == 3, WITHIN_S)

        run(third.company, "seat", "tell", "dev", "Hurry", "--turn", turns_on(owner)["z"])
        third.call("turn.stop", handle="dev", turn_id=turns_on(owner)["z"])
        model.finish("z")
        until(lambda: turns_on(owner).keys() == {"ENG-1", "ENG-2"}, WITHIN_S)

        third.call("seat.move", handle="dev", node=f"node-{nodes.index(heir) + 1}")
        model.finish("a")
        until(lambda: turns_on(owner).keys() == {"ENG-2"}, WITHIN_S)
        assert not turns_on(heir)
        model.finish("b")
        wait_for("abzde")
        assert turns_on(heir).keys() == {"ENG-4", "ENG-5"}

        heir.kill()
        wait_for("abzdede")
        model.finish("cde")
        third.idle(WITHIN_S)
        for number, name in enumerate("abcde", 1):
            comments = run(third.company, "work", "show", f"ENG-{number}")["comments"]
            assert [one["text"] for one in comments] == [f"Done with job-{name}."]
    assert sorted(members[0].record.read_text().split()) == [f"job-{name}" for name in "abcdez"]
