"""How soon the dashboard draws a page of a large company, and a step of a turn on another node.

It uses the rig of the browser tests, so it needs a checkout, playwright and Chromium.
"""

import importlib.util
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import Any, Final

from benchmarks.report import OURS, Report

STATES: Final = ("todo", "doing", "review", "done", "done", "done")

# Resolves with the wall clock's milliseconds after the frame that first has the element.
DRAWN: Final = """(selector, count) => new Promise((resolve) => {
  const look = () => (document.querySelectorAll(selector).length >= count
    ? setTimeout(() => resolve(Date.now())) : requestAnimationFrame(look));
  requestAnimationFrame(look);
})"""
CLICK: Final = f"""async ([link, selector, count]) => {{
  const began = Date.now();
  document.querySelector(link).click();
  return await ({DRAWN})(selector, count) - began;
}}"""
WATCH: Final = f"(count) => {{ window.drawn = ({DRAWN})('.transcript .call', count); }}"

PAUSE_S: Final = 1.5
"""Between clicks, as a person's. Without it, a session reaches its limit of requests a second."""


def run(*, quick: bool) -> Report:
    report = Report("dashboard")
    if not all(map(importlib.util.find_spec, ("playwright", "pytest", "tests"))):
        report.missing(OURS, "it needs a checkout and the extra `test`")
        return report
    from tests.web.dashboard import browser, two_nodes

    if browser.chromium_path() is None:
        report.missing(OURS, "there is no chromium on PATH")
        return report
    items, agents, comments, rounds = (60, 5, 5, 2) if quick else (3000, 200, 100, 9)
    roles = "".join(f"  - {{name: Agent {number}}}\n" for number in range(agents))
    with two_nodes.running(roles) as (near, vendor, answers), browser.chromium() as chromium:
        _fill(near, items, agents, comments)
        tab = browser.Tab(chromium, near.link())
        tab.context.set_default_timeout(120_000)
        measured = _clicks(tab, comments, rounds)
        measured["a tool call from another node"] = _steps(tab, near, vendor, answers, rounds)
        tab.close()
    for name, times in measured.items():
        report.add(name, "first", "ms", times[0])
        report.add(name, "median", "ms", median(times))
        report.add(name, "slowest", "ms", max(times))
    return report


def _write(near: Any, verb: str, **args: object) -> Any:
    return near.call("state.write", verb=verb, args=args)[0]


def _fill(near: Any, items: int, agents: int, comments: int) -> None:
    """The agents are paused, so that the items wake no model."""
    handles = [f"agent-{number}" for number in range(agents)]

    def new(number: int) -> None:
        fields = {"state": STATES[number % len(STATES)], "labels": [f"area-{number % 7}"]}
        assignee = handles[1 + number % (agents - 1)] if number % 50 else "ada"
        title = f"Check the invoices of customer {number}"
        _write(near, "work.new", project="LUM", title=title, assignee=assignee, **fields)

    _write(near, "work.new", project="LUM", title="A thread", assignee="ada", priority="urgent")
    for number in range(comments):
        _write(near, "work.comment", key="LUM-1", text=f"Remark **{number}**\n\n- one\n- two")
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda handle: near.call("seat.pause", handle=handle), handles[1:]))
        list(pool.map(new, range(items - 1)))


def _clicks(tab: Any, comments: int, rounds: int) -> dict[str, list[float]]:
    """The first click of each kind also loads the page's scripts."""
    clicks = {
        "board": (".menu a[href='#/work']", ".item-card", 20),
        "thread": ("[data-key='LUM-1']", ".thread .bubble", comments),
        "inbox": (".menu a[href='#/']", ".inbox .row", 10),
    }
    tab.go("/chat")
    tab.page.wait_for_selector(clicks["board"][0])
    times: dict[str, list[float]] = {name: [] for name in clicks}
    for _ in range(rounds):
        for name, click in clicks.items():
            time.sleep(PAUSE_S)
            times[name].append(tab.page.evaluate(CLICK, click))
    return times


def _steps(tab: Any, near: Any, vendor: Any, answers: Any, rounds: int) -> list[float]:
    """From the moment at which the model answers with a call, until the page has drawn it."""
    from tests.doubles import Answer
    from tests.end_to_end.harness import until

    key = _write(near, "work.new", project="LUM", title="Look up", assignee="agent-0")["key"]
    tab.go(f"/work/{key}").get_by_text("Working…").wait_for()
    times = []
    for count in range(1, rounds + 1):
        until(lambda count=count: len(vendor.seen) >= count, 120, why="the model is asked")
        tab.page.evaluate(WATCH, count)
        time.sleep(PAUSE_S)
        began = time.time() * 1000
        answers.put(
            Answer("", calls=[("billing__get_customer", {"email": f"{count}@example.org"})])
        )
        times.append(tab.page.evaluate("window.drawn") - began)
    answers.put("Done.")
    return times
