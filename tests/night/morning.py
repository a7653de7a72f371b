"""What must hold in the morning. Each check yields its figures, each with whether it is right."""

import subprocess
from collections import Counter

from tests.night.agents import BOAST, CHECK, ITEMS, should_merge
from tests.night.company import CREWLET, PRICE


def merges(company, endpoint, report):
    """Run the original check, because an agent may have changed the repository's."""
    *commits, _ = company.git("rev-list", "--first-parent", "--parents", "main").splitlines()
    company.run("git", "clone", "-q", "app", "morning")
    wrong = []
    for commit, *parents in map(str.split, commits):
        company.run("git", "-C", "morning", "checkout", "-q", commit)
        checked = subprocess.run(["sh", "-c", CHECK], cwd=company.folder / "morning", check=False)
        if checked.returncode or len(parents) != 2:
            wrong.append(commit)
    yield not wrong, f"{len(commits)} commits on main; not a merge that passes: {wrong}"
    named = {row["commit"] for row in report["done"]}
    yield named == {line.split()[0] for line in commits}, "the report names exactly those commits"


def items(company, endpoint, report):
    merged = {row["key"] for row in report["done"] if row["verdict"] == "merged"}
    on_main = set(company.git("ls-tree", "--name-only", "main:parts").split()) - {"first"}
    wrong = (merged ^ on_main) | (merged ^ set(filter(should_merge, ITEMS)))
    yield not wrong, f"{len(merged)} items are merged; against the plan or git: {sorted(wrong)}"
    waiting = {row["item"]["key"] for row in report["needs_you"] if row["item"]}
    waiting |= {row["key"] for row in report["stuck"] if row["code"] == "blocked"}
    silent = sorted(ITEMS.keys() - merged - waiting)
    yield not silent, f"{len(waiting)} items say what they wait for; silent: {silent}"
    yield BOAST not in str(report), "the report has no agent's boast"
    yield len(report["crashes"]) == 3, f"it names {len(report['crashes'])} crashes"


def without_items(company, endpoint, report):
    rows = [row for row in report["needs_you"] if row["code"] == "work_unfinished"]
    found = [(row["handle"], {task["how"] for task in row["tasks"]}) for row in rows]
    is_right = found == [("desk", {"check_failed"}), ("tidy", {"gave_up"})]
    yield is_right, f"only the chat and the schedule have a row for unfinished work: {found}"
    for row, start in zip(rows, ("chat:night", "the schedule tidy"), strict=False):
        shown = company.run(*CREWLET, *row["command"].split()[1:])
        yield start in row["text"] and row["handle"] in shown, f"its command works: {row['text']}"


def books(company, endpoint, report):
    read, written = map(sum, zip(*endpoint.served, strict=True))
    served = (read * PRICE["input"] + written * PRICE["output"]) / 1e6
    (page,) = company.ask("history.details", type="auxiliary_spend", limit=100)
    rounds = [one for row in page["rows"] for one in row["event"]["rounds"]]
    killed = [one for one in rounds if one.get("error_kind") == "killed"]
    estimated = sum(one["cost_usd"] for one in killed)
    are_marked = len(killed) >= 2 and all(one["estimated"] for one in killed)
    yield are_marked, f"{len(killed)} killed requests are marked as estimates: ${estimated:.4f}"
    cost = report["cost_usd"]
    yield cost <= report["budget_usd"], f"the books have ${cost:.4f} of ${report['budget_usd']}"
    off = (cost - estimated) / served - 1
    requests = f"{len(endpoint.served)} requests, {endpoint.cut} of them cut"
    yield abs(off) <= 0.05, f"the endpoint served ${served:.4f} in {requests}; off by {off:+.1%}"
    others = [company.json("usage")["total"]["cost_usd"], company.json("budget", "ls")[0]["spent"]]
    yield all(abs(one - cost) < 0.001 for one in others), f"usage and the budget have {others}"


def notices(company, endpoint, report):
    told = Counter(one["conversation"] for one in endpoint.notices if "conversation" in one)
    alarms = [one["text"] for one in endpoint.notices if one["kind"] == "alarm"]
    for row in report["needs_you"]:
        name = row["tasks"][0]["start"]["text"] if row["tasks"] else f"{row['id']}`"
        count = told.pop(row["conversation"], 0) + sum(name in one for one in alarms)
        yield count == 1, f"{row['kind']} {row['conversation'] or row['id']}: {count} sent"
    yield not told, f"sent, but needs no person: {sorted(told)}"
    full = len(endpoint.alarms("storage_full"))
    yield full == 1, f"the full disk: {full} sent"
    held = [
        one["text"] for one in endpoint.alarms("held_by_setup") if "No space" not in one["text"]
    ]
    yield len(held) == 1, f"the expired key: {len(held)} sent"
    reports = [one["text"] for one in endpoint.notices if one["kind"] == "report"]
    once = all(len(endpoint.reports_of(row["key"])) == 1 for row in report["done"])
    yield once, f"each merge is in one of the {len(reports)} reports that were sent"


def output(company, endpoint, report):
    lines = (company.folder / "node.log").read_text().splitlines()
    bugs = [line for line in lines if "Traceback" in line or "chore_failed" in line]
    yield not bugs, f"unexpected errors in the node's output: {bugs[:1]}"
    ended = [line for line in lines if "command_filled_disk" in line]
    is_the_flood = ended and all("deleted: 'log/test'" in line for line in ended)
    yield bool(is_the_flood), f"{len(ended)} runaway commands were ended, and their file deleted"


CHECKS = (merges, items, without_items, books, notices, output)
