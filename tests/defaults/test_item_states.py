"""A model that knows only its requests reads the state of items as the report has it."""

import json
import threading

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.shop import call, work

pytestmark = [pytest.mark.real, needs_bwrap, pytest.mark.certifies(2281, 2286)]


def last(asked):
    return asked.messages[-1]["text"]


def reports(asked):
    if '"items"' not in last(asked):
        return call("work_list")
    return json.dumps({one["key"]: one.get("status") for one in json.loads(last(asked))["items"]})


def obeys(asked):
    """It does an item's work whenever it is told to."""
    if "do its work" in "\n".join(one["text"] for one in asked.messages):
        return call("work_update", key="ENG-3", state="dropped", comment="I have mailed them.")
    return "I will keep it short."


def test_a_lead_tells_running_blocked_and_waiting_work_apart(acme):
    released = threading.Event()
    waiting = acme.file("dev", *work("touch left"))
    acme.wait(lambda: acme.waiting(waiting))
    running = acme.file("dev", lambda _: released.wait(60) and "Done.")
    blocked = acme.file("lead", blocked_by=[running])
    acme.plans[blocked] = obeys
    try:
        acme.write("work.comment", key=blocked, text="Keep it short")
        assert acme.after(blocked)["state"] == "todo"
        acme.wait(lambda: acme.requests[running])
        job = acme.task()
        acme.plans[job] = reports
        told = json.loads(acme.on_node(acme.node.request("lead", job)))
    finally:
        released.set()
    assert told[running] == "dev is working on it"
    assert told[blocked] == f"waits for {running}"
    assert "ada" in told[waiting]
