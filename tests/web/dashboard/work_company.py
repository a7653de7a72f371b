"""A company with a tracker and pages, its handler, and the work that fills it."""

import json

from tests.end_to_end.harness import until

COMPANY = """
name: Board Works
handler: {python: "tests.web.dashboard.work_company:handle"}
units:
  - name: Studio
    lead: boss
    project: ENG
    space: eng
    roles:
      - {name: Boss, handle: boss, kind: human}
      - {name: Developer, handle: dev}
      - {name: Reviewer, handle: qa}
  - name: Operations
    project: OPS
    space: ops
    roles:
      - {name: Operator, handle: ops}
"""

REPORT = """The form is **blank** below 400 px, since `v1.1`. It holds up ENG-2.

1. Open https://example.com/sign-up.
2. Turn the phone upright.

See [[eng/Deploys#Roll back|how to roll back]]."""

RUNBOOK = """# Before you start

We deploy on *weekdays*. Read [[Style]], [[ops/On call]] and [[Missing]],
or go to [the end](#roll-back).

- [x] Tests pass
- Tell the team:
  - in the chat
  - in ENG-2

| Stage | Minutes |
|---|--:|
| Canary | 10 |
| All | 30 |

> Never on a Friday.

### Roll back

```sh
deploy --undo  # [[Style]] is no link here
```
"""


async def handle(turn):
    """A task that is a JSON list names a call of the seat's tools."""
    if turn.text.startswith('["'):
        domain, method, subject, fields = json.loads(turn.text)
        await getattr(getattr(turn, domain), method)(subject, **fields)


def write(site, verb, /, **args):
    return site.call("state.write", verb=verb, args=args)[0]


def read(site, verb, /, **args):
    return site.call("state.read", verb=verb, args=args)[0]


def as_seat(site, handle, domain, method, subject, **fields):
    site.call("send", handle=handle, text=json.dumps([domain, method, subject, fields]))


def fill(site):
    def new(title, **fields):
        write(site, "work.new", **{"project": "ENG", "title": title, **fields})

    bug = {"priority": "urgent", "labels": ["bug", "web"], "references": ["https://example.com/12"]}
    new("Sign-up is blank on phones", body=REPORT, assignee="dev", state="doing", **bug)
    new("Release 1.2", assignee="qa", blocked_by=["ENG-1"], due="2020-03-31", priority="high")
    new("Add a test for narrow screens", parent="ENG-1", labels=["web"])
    new("Cache the price list", assignee="qa", state="review")
    new("Rename the plans", assignee="dev", state="done")
    new("Rotate the certificates", project="OPS", assignee="ops", due="2099-01-01")
    write(site, "page.new", space="eng", title="Handbook", body="Start with [[Deploys]].")
    write(site, "page.new", space="eng", title="Style", parent="eng/Handbook", body="Be brief.")
    write(site, "page.new", space="ops", title="On call", body="Carry the pager.")
    write(site, "page.new", space="eng", title="Deploys", parent="eng/Handbook", body=RUNBOOK)
    write(site, "page.set", page="eng/Style", title="Writing")
    ask = {"text": "Fix it now, or roll back?", "ask": "boss", "options": ["fix", "roll back"]}
    as_seat(site, "dev", "work", "comment", "ENG-1", **ask)
    edit = {"old": "Never on a Friday", "new": "Never after 16:00", "note": "Fridays are fine"}
    as_seat(site, "dev", "pages", "edit", "eng/Deploys", **edit)

    def worked():
        item, page = (
            read(site, "work.show", key="ENG-1"),
            read(site, "page.show", page="eng/Deploys"),
        )
        return item["questions"] and len(item["turns"]) >= 2 and page["version"] == 2

    until(worked, 60, why="dev has asked and edited")
