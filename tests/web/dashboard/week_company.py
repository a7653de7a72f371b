"""A company after a week: agents on a scripted model, items in every state, pages and troubles."""

import contextlib
import sys
import zlib
from pathlib import Path

from tests.doubles import Answer, Failure, Vendor
from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.work_company import RUNBOOK, write

COMPANY = """
name: Lumen
mission: Billing that never surprises.
artifacts: true
models:
  main:
    openai: main
    base_url: {url}/v1
    context_tokens: 100000
    price: {{input: 3, output: 15}}
  scanner:
    openai: scanner
    base_url: {url}/v1
    key: "${{SCANNER_KEY}}"
    context_tokens: 100000
    price: {{input: 1, output: 5}}
handler: {{agent: {{models: [main]}}}}
budget: {{day: 20 USD}}
retry: {{attempts: 1}}
tools:
  billing:
    command: ["{python}", -S, "{server}"]
    read: [get_customer]
    write: [refund]
    approve: [refund]
units:
  - name: Company
    lead: ada
    project: LUM
    space: handbook
    roles:
      - {{name: Ada, kind: human}}
      - {{name: Support, goal: Answer every customer within an hour.}}
      - name: Writer
        goal: Keep the documentation true.
        schedules: [{{name: weekly-notes, cron: 0 9 1 1 *, text: Write the release notes}}]
    units:
      - name: Engineering
        lead: ada
        roles:
          - {{name: Backend, goal: Keep invoices correct., budget: {{day: 5 USD}}}}
          - {{name: Frontend, goal: Make the app quick on phones.}}
          - {{name: Analyst, handler: {{python: "tests.web.dashboard.week_company:analyse"}}}}
          - {{name: Security, handler: {{agent: {{models: [scanner]}}}}}}
"""

ITEMS = [
    ("Refund Kim's double charge", "support", "doing", "urgent", ["billing"]),
    ("Why did churn rise in March?", "analyst", "doing", "high", ["research"]),
    ("Review the new sign-in flow", "security", "todo", "high", ["security"]),
    ("Invoices round VAT twice", "backend", "review", "urgent", ["bug", "billing"]),
    ("Pricing page is slow on phones", "frontend", "doing", "normal", ["web"]),
    ("Write the guide to usage-based pricing", "writer", "review", "normal", ["docs"]),
    ("Choose the date of the launch", "ada", "todo", "high", []),
    ("Export invoices as CSV", None, "todo", "normal", ["billing"]),
    ("Dark theme for the customer portal", None, "todo", "low", ["web"]),
    ("Retry failed card payments after three days", "backend", "todo", "normal", ["billing"]),
    ("Answer the questionnaire of Northwind", "support", "done", "normal", []),
    ("Upgrade the payment library", "backend", "done", "low", []),
    ("Fix the empty state of the invoice list", "frontend", "done", "normal", ["web", "bug"]),
]
GOOD_KEY = "a-key-that-works"
REPORT = "Kim was charged **twice** in March. Check the invoice and refund what is too much."
FINDING = """I found the cause and have a change ready.

- The total was rounded for each line, and **again** for the invoice.
- A test now covers invoices with more than one tax rate."""


async def analyse(turn):
    """Fails on work. It also hears that an item was taken from it, which needs no analysis."""
    is_work = turn.events[-1].event_type in ("item.created", "task_assigned")
    return {"signups": 120}["churn"] if is_work else None


def _model(asked):
    if asked.model == "scanner" and GOOD_KEY not in asked.headers.get("authorization", ""):
        return Failure(401, "Incorrect API key provided")
    said = str(asked.messages)
    usage = (4000 + zlib.crc32(said.encode()) % 9000, 350)
    calls = [name for message in asked.messages for name in message["calls"]]
    if "double charge" in said and not calls:
        look_up = ("billing__get_customer", {"email": "kim@example.org"})
        return Answer("Looking up the customer.", calls=[look_up], usage=usage)
    if "double charge" in said and len(calls) == 1:
        refund = ("billing__refund", {"customer": "cus_812", "usd": 480})
        return Answer("The invoice of March was paid twice.", calls=[refund], usage=usage)
    if "tagline" in said:
        return Answer("Billing that **never** surprises your customers.", usage=usage)
    return Answer(FINDING if "VAT" in said else "I have looked at it and started.", usage=usage)


def _fill(running):
    for title, assignee, state, priority, labels in ITEMS:
        fields = {"title": title, "state": state, "priority": priority, "labels": labels}
        body = REPORT if "Kim" in title else ""
        write(running, "work.new", project="LUM", assignee=assignee, body=body, **fields)
    write(running, "work.set", key="LUM-7", due="2099-03-02", blocked_by={"add": ["LUM-4"]})
    for title, parent, body in (
        ("Start here", None, "We sell billing software. Read [[Deploys]] and [[Pricing]]."),
        ("Deploys", "handbook/Start here", RUNBOOK),
        ("Pricing", "handbook/Start here", "Three plans: Free, Team and Business."),
        ("Refunds", None, "A person approves every refund."),
    ):
        write(running, "page.new", space="handbook", title=title, parent=parent, body=body)
    running.call("send", handle="writer", text="Draft a tagline", sender="ada", conversation="tag")

    def settled():
        kinds = {row["kind"] for row in running.call("todo")}
        return {"approval", "failed"} <= kinds and len(running.call("alarms")) >= 2

    until(settled, 180, why="a refund waits, a turn has failed and a key was refused")


@contextlib.contextmanager
def running():
    vendor = Vendor(_model)
    server = Path(__file__).with_name("billing_server.py")
    with vendor.serving():
        text = COMPANY.format(url=vendor.url, python=sys.executable, server=server)
        with site.running(
            text, "node: {id: node-1}", env="SCANNER_KEY=an-expired-key\n"
        ) as started:
            _fill(started)
            yield started
