"""The issues, pull requests and timelines of `acme/app`, as GitHub's REST reference describes them.

It refuses a parameter that the reference does not list for a path, and gives 30 entries a page
unless it is asked for up to 100.
"""

import re
from datetime import datetime
from email.utils import format_datetime
from itertools import count

import httpx2

TOKEN = "ghp_0123456789abcdef"
PARAMETERS = {
    r"": "",
    r"/issues": "state assignee creator mentioned labels sort direction since page per_page",
    r"/issues/(\d+)/timeline": "page per_page",
    r"/pulls/(\d+)": "",
    r"/pulls/(\d+)/comments": "sort direction since page per_page",
}


def user(login):
    return {"login": login, "type": "User"}


class GitHub:
    """`now` is its clock. A response in `instead` answers every request."""

    def __init__(self, now):
        self.now, self.instead, self.requests = now, None, []
        self.issues, self.timelines, self.lines = {}, {}, {}
        self._ids = count(1000)

    def _time(self):
        return f"{self.now():%Y-%m-%dT%H:%M:%SZ}"

    def open(self, by, title, body="", pull=False):
        number = len(self.issues) + 1
        issue = {"id": next(self._ids), "number": number, "title": title, "body": body}
        issue |= {"user": user(by), "state": "open", "assignees": [], "labels": []}
        issue |= {"created_at": self._time(), "updated_at": self._time()}
        self.issues[number] = issue | ({"pull_request": {"url": "u"}} if pull else {})
        self.timelines[number], self.lines[number] = [], []
        return number

    def _add(self, number, entries, **entry):
        self.issues[number]["updated_at"] = self._time()
        entries[number].append({"id": next(self._ids), **entry})
        return entries[number][-1]

    def change(self, by, number, event, **more):
        if event == "assigned":
            self.issues[number]["assignees"].append(more["assignee"])
        self._add(
            number, self.timelines, event=event, actor=user(by), created_at=self._time(), **more
        )

    def comment(self, by, number, body, **line):
        times = dict.fromkeys(("created_at", "updated_at"), self._time())
        where = line or {"event": "commented", "actor": user(by)}
        entries = self.lines if line else self.timelines
        return self._add(number, entries, user=user(by), body=body, **times, **where)

    def review(self, by, number, state, body):
        review = {"user": user(by), "state": state, "body": body, "submitted_at": self._time()}
        self._add(number, self.timelines, event="reviewed", **review)

    def answer(self, request):
        self.requests.append(path := request.url.path.removeprefix("/repos/acme/app"))
        assert request.method == "GET" and request.headers["user-agent"]
        if self.instead is not None:
            return self.instead
        if request.headers.get("authorization") != f"Bearer {TOKEN}":
            return httpx2.Response(401, json={"message": "Bad credentials"})
        query = dict(request.url.params)
        for pattern, known in PARAMETERS.items():
            if found := re.fullmatch(pattern, path):
                assert set(query) <= set(known.split())
                content = self._content(path, query, *map(int, found.groups()))
                date = {"date": format_datetime(self.now(), usegmt=True)}
                return httpx2.Response(200, json=content, headers=date)
        return httpx2.Response(404, json={"message": "Not Found"})

    def _content(self, path, query, number=0):
        if not path:
            return {"full_name": "acme/app", "html_url": "https://github.com/acme/app"}
        if path == f"/pulls/{number}":
            branches = {"head": {"ref": "fix"}, "base": {"ref": "main"}, "merged": False}
            return {k: v for k, v in self.issues[number].items() if k != "pull_request"} | branches
        if path == "/issues":
            state = query.get("state", "open")
            listed = [
                one for one in reversed(self.issues.values()) if state in ("all", one["state"])
            ]
        else:
            listed = (self.timelines if path.endswith("timeline") else self.lines)[number]
        if since := query.get("since"):
            datetime.strptime(since, "%Y-%m-%dT%H:%M:%S%z")
            listed = [one for one in listed if one["updated_at"] >= since]
        size = min(100, int(query.get("per_page", 30)))
        return listed[(int(query.get("page", 1)) - 1) * size :][:size]
