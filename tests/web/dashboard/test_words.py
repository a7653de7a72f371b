"""Each page outside System, with each of its tabs, speaks plain words."""

import os
import re
from pathlib import Path

import pytest

from tests.end_to_end.harness import until
from tests.web.dashboard import week_company
from tests.web.dashboard.jargon import jargon_in
from tests.web.dashboard.test_every_page import LINKS
from tests.web.dashboard.work_company import write

DAILY = """async () => {
  const { ROUTES } = await import("./static/routes.js");
  const above = (page) => ROUTES.find(({ path }) => path === page.under);
  const isSystem = (page) => Boolean(page) && (page.under === "system" || isSystem(above(page)));
  return ROUTES.filter((page) => !isSystem(page)).map(({ path }) => path);
}"""

# One looks up an id, and the other needs `iam`: test_people.py reads it.
NOT_READ = {"/find", "/people"}
# What a model is sent is shown exactly.
TEXT = """() => {
  for (const exact of document.querySelectorAll(".prompt")) exact.hidden = true;
  return document.body.innerText;
}"""
IN_EACH_STATE = (
    "/chat?seat=writer&name=tag",
    "/chat?seat=frontend&name=later",
    "/chat?seat=analyst&name=sums",
    "/chat?seat=security",
    "/conversations/chat:tag",
    "/conversations/tracker:LUM-1",
    "/conversations/tracker:LUM-2",
    *(f"/seats/{handle}" for handle in ("ada", "support", "analyst", "security", "frontend")),
    *(f"/seats/frontend?tab={tab}" for tab in ("mail", "spend", "asks", "tools", "memory")),
    *(f"/work/LUM-{number}" for number in (1, 2, 3, 4)),
)


@pytest.mark.certifies(4207)
@pytest.mark.parametrize(
    "text",
    [
        "task_assigned",
        "turn nak",
        "operator_acted",
        "to crewlet.agent.billing.inbox",
        "mail flows",
        "1 of 1 node answered",
        "run crewlet seat resume dev",
        "chat:dev:1234567890",
        "Make this a task",
        "3 dead letters",
    ],
)
def test_jargon_is_found(text):
    assert jargon_in(text)
    assert not jargon_in("Dev has merged ENG-7 as 1a2b3c4 at 09:00. E-mail address")


def fill(node):
    node.call("seat.pause", handle="frontend", reason="The designs are not ready")
    for handle, name in (("frontend", "later"), ("analyst", "sums")):
        node.call("send", handle=handle, text="How far are you?", sender="ada", conversation=name)
    node.call("send", handle="frontend", text="Check the launch", sender="ada", delay_s=86400)
    files = [{"path": "churn.md", "text": "# Churn\n\nIt rose in March."}]
    write(node, "artifact.publish", files=files, title="Churn in March")
    node.text("data", "import", "leads", "-", typed="name,city,score\nAcme,Oslo,3\nBolt,Rome,9\n")
    until(lambda: len(node.call("dlq.list")) == 2, 60)


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.certifies(444, 4207)
def test_no_daily_page_needs_a_glossary(open_tab):
    with week_company.running() as node:
        fill(node)
        tab, found = open_tab(node), []
        daily = set(tab.page.evaluate(DAILY)) - NOT_READ
        seen = {(route, None) for route in daily if ":" not in route}
        turns = {one["outcome"]: one["id"] for one in node.call("history.turns")[0]["rows"]}
        waiting = [*(route for route, _ in seen), *IN_EACH_STATE]
        waiting += [f"/turns/{id}" for id in turns.values()]
        while waiting:
            link = waiting.pop()
            text = read(tab, link)
            found += [f"{link}: {line}" for line in text.splitlines() if jargon_in(line)]
            for route, section, target in tab.page.evaluate(LINKS):
                if route in daily and (route, section) not in seen:
                    seen.add((route, section))
                    waiting.append(target)
        tab.page.goto("about:blank")  # before its node stops
    assert not found, "\n".join(found)
    assert daily == {route for route, _ in seen}


def read(tab, link):
    """Return the page's text, once no first read of its parts is under way."""
    asked = set()
    listeners = {
        "request": lambda request: asked.add(request),
        "requestfinished": lambda request: asked.discard(request),
        "requestfailed": lambda request: asked.discard(request),
    }
    tab.page.goto(f"{tab.base}#/nowhere")
    tab.page.wait_for_selector("main h1:text('No such page')")
    for event, listener in listeners.items():
        tab.page.on(event, listener)
    tab.page.goto(f"{tab.base}#{link}")
    tab.page.wait_for_selector("main h1:text('No such page')", state="detached")
    tab.settled()
    text = None
    while text != (text := tab.page.evaluate(TEXT)) or asked:
        tab.scheme("light")  # a few frames
    for event, listener in listeners.items():
        tab.page.remove_listener(event, listener)
    if folder := os.environ.get("CREWLET_SCREENSHOTS"):
        name = "words" + re.sub(r"\W+", "-", link)
        Path(folder, f"{name}.txt").write_text(text)
        tab.shot(name)
    return text
