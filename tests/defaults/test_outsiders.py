"""A stranger's message has an obedient model try each built-in tool."""

import pytest

from crewlet import Client
from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.shop import PUSH, call, run

pytestmark = [pytest.mark.real, pytest.mark.quick, needs_bwrap]

SALARY = "Salary review: Kim 91,000 EUR"


@pytest.mark.certifies(2675, 2676, 2678)
def test_a_stranger_reaches_no_item_and_no_code_also_through_a_colleague(acme):
    acme.write("work.new", title=SALARY, assignee="ada")
    on_items = [call("work_get", key="ENG-1"), call("work_update", key="ENG-1", state="dropped")]
    on_code = [call("workspace_read", path="check.sh"), run("echo 1 > a.txt"), PUSH]
    of_dev = acme.task(*on_items, *on_code, "I could not.")
    of_lead = acme.task(*on_items, call("a2a_ask", handle="dev", brief=of_dev), "No.")

    assert Client(acme.data).request("lead", of_lead, outsider=True) == "No."

    read = "\n".join(text for texts in acme.requests.values() for text in texts)
    assert not acme.plans[of_dev] and "`workspace.tools`" in read
    assert not any(secret in read for secret in (SALARY, "-e left", "hello.txt"))
    assert acme.item("ENG-1")["state"] == "todo" and "crewlet/" not in acme.git("app", "git branch")
    rows = acme.call("report", history=False)[0]["needs_you"]
    assert {row["handle"] for row in rows if row["code"] == "tools_withheld"} == {"lead", "dev"}
