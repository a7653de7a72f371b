"""Fills the other stores that are new in 0.3.1, for tests/upgrade, and uses them afterwards."""

import json  # noqa: F401 - for the scripts
import re
import threading
from pathlib import Path

from support import poll
from support_agents import api, call, query, run
from support_merges import Model, finish, node, work  # noqa: F401

KEEP = "echo un''pushed-draft > draft.txt; echo down''loaded-once > $XDG_CACHE_HOME/package"


def within_minutes(condition):
    """For what a node looks at once a minute."""
    try:
        poll(condition)
    except AssertionError:
        poll(condition)


def file(title, *steps):
    Model.steps += steps
    key = run("work new", title, "-a", "dev")["key"]
    poll(lambda: query("work show", key)["turns"] and not query("ps"))


def store():
    """Leave a token that a token made, a saved checkout, a package cache and a stalled item."""
    _, made = api("POST", "/iam/tokens", {"name": "made", "role": "viewer"})
    Path("made").write_text(made["rows"][0]["token"])
    file("Write a draft", ("workspace_run", {"command": KEEP}))
    run("work set", "ENG-3", "-s", "dropped")
    file("Do nothing")
    within_minutes(lambda: list(Path(".crewlet").glob("workspaces/seats/dev/*.saved")))


def reserve():
    """Leave a model request open, with its reservation."""
    Model.steps.append(threading.Event().wait)
    run("send", "dev", "Think long")
    poll(lambda: not Model.steps)


def documents():
    """What a backup holds."""
    items = [run("work show", key) for key in ("ENG-1", "ENG-2")]
    (attachment,) = set(re.findall(r"artifacts/([\w-]+)", items[0]["body"]))
    call("artifact", "get", attachment, "--to", "attached")
    text = Path("attached/trace.txt").read_text()
    Path("attached/trace.txt").unlink()
    return {
        "items": items,
        "attachment": text,
        "requests": [row["id"] for row in run("todo") if row["kind"] == "approval"],
        "verdicts": run("events", "--type", "work_checked"),
        "done": [row for row in run("report")["done"] if row["key"] == "ENG-1"],
        "log": run("seat log", "dev", "tracker:ENG-2"),
        "found": poll(lambda: query("work ls", "Port C"))[0]["key"],
        "made token works": api("GET", "/work", token=Path("made").read_text())[0],
    }


def use_the_reservation(spent_before):
    poll(lambda: Model.requests and not query("ps"))
    assert "Think long" in Model.requests[0]
    within_minutes(lambda: not query("budget ls")[0]["reserved"])
    assert query("budget ls")[0]["spent"] > spent_before + 0.0111, "the lost request was free"


def use_the_saved_checkout():
    Model.steps.append(("workspace_run", {"command": "cat draft.txt $XDG_CACHE_HOME/package"}))
    run("work set", "ENG-3", "-s", "todo")
    poll(lambda: "unpushed-draft\\ndownloaded-once" in Model.requests[-1])


def use_the_marks():
    """Without them, the report would begin at the upgrade, and no older item would be chased."""
    company = Path("company.yaml")
    company.write_text(company.read_text().replace("0 7 1 1", "* * * *") + "stalled_after_s: 1\n")
    call("apply", company)
    within_minutes(lambda: any("Port it to C++" in notice for notice in Model.notices))
    within_minutes(lambda: len(query("work show", "ENG-4")["turns"]) > 1)


def revoke_the_maker():
    call("token", "revoke", "laptop")
    poll(lambda: api("GET", "/work", token=Path("made").read_text())[0] == 401)
