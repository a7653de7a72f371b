"""A double of GitHub with the repository `acme/app`, written from GitHub's REST reference.

`description.py` holds its requests and answers to GitHub's OpenAPI description. That
proves their form, and not that GitHub behaves like this. The shapes of reviews and comments
also follow the recorded pull requests of bitcoin-core/secp256k1.
"""

import base64
import hashlib
import json
import re
from collections import defaultdict
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from itertools import count

import httpx2

from tests.features.landing.forge import graphql
from tests.features.landing.forge.actions import Actions

REPO = "acme/app"
PERMISSIONS = {"ada": "admin", "fixer": "write", "reviewer": "write", "triage": "read"}
PERMISSIONS["tom"] = "read"
ROLES = {"tom": "triage"}
"""The roles that differ from their permission. The account `triage` may only read."""

BOT = "critic[bot]"
"""An installed app, which is no collaborator."""

COPILOT = "copilot-pull-request-reviewer[bot]"
"""It has this login only in the list of reviews, and is `Copilot` elsewhere."""

TOKENS = {login: f"ghp_{login:0<36}" for login in PERMISSIONS}
TOKENS |= {login: f"ghs_{index:036}" for index, login in enumerate((BOT, COPILOT))}
CLOSES = re.compile(r"(?i)\b(?:close[sd]?|fix(?:e[sd])?|resolve[sd]?):? +#(\d+)")
VERDICTS = {"APPROVE": "APPROVED", "REQUEST_CHANGES": "CHANGES_REQUESTED", "COMMENT": "COMMENTED"}
ROUTES = []


class Refusal(Exception):
    def __init__(self, status, message):
        self.response = httpx2.Response(status, json={"message": message})


def route(method, path, permission="Metadata"):
    """`path` is the description's, below the repository unless it starts with a slash."""
    whole = path if path.startswith("/") else f"/repos/{{owner}}/{{repo}}/{path}".rstrip("/")
    pattern = re.sub(r"\{(branch|path)\}", "(.+)", whole.replace("{owner}/{repo}", REPO))
    pattern = re.compile(re.sub(r"\{\w+\}", "([^/]+)", pattern))

    def register(handler):
        ROUTES.append((method, pattern, whole, permission, handler))
        return handler

    return register


def user(login):
    kind = "Bot" if login.endswith("[bot]") else "User"
    return {"login": "Copilot" if login == COPILOT else login, "type": kind}


class Call:
    def __init__(self, request, by, largest=100):
        self.by = by
        self.query = request.url.params
        self.body = json.loads(request.content or "{}")
        self.next = None
        self._url = request.url
        self._largest = largest

    def page(self, entries):
        size = min(self._largest, int(self.query.get("per_page", 30)))
        page, entries = int(self.query.get("page", 1)), list(entries)
        if len(entries) > page * size:
            self.next = self._url.copy_set_param("page", page + 1)
        return entries[(page - 1) * size : page * size]

    def changed(self, entries):
        """GitHub lists no issue since the epoch (chaoss/grimoirelab-perceval#865).

        The double assumes the same of each list."""
        since = self.query.get("since", "")
        return [one for one in entries if one["updated_at"] >= since and since[:4] != "1970"]


class GitHub:
    """`git` has the branches. `counted` has each user's requests that use up the rate limit.

    `lacks` has the permissions that tokens lack. `runs` and `checks` are by commit. A review's
    lines are created `drafting_s` before it, and updated `line_delay_s` after it."""

    def __init__(self, git, url="https://github.com", now=lambda: datetime.now(UTC)):
        self.git, self.url, self.now = git, url, now
        self.protection, self.rules, self.lacks = None, [], set()
        self.issues, self.pulls, self.labels, self.logs, self.queue = {}, {}, [], {}, []
        self.timelines, self.reviews, self.lines = (defaultdict(list) for _ in range(3))
        self.runs, self.jobs, self.checks = (defaultdict(list) for _ in range(3))
        self.statuses = defaultdict(dict)
        self.counted = defaultdict(int)
        self.exchanges, self.edited, self.edits = [], {}, {}
        self._ids = count(1000)
        self.actions = Actions(self, self._ids)
        self.method, self.queue_failure, self.open_threads = "squash", "", set()
        self.drafting_s = self.line_delay_s = 0
        self.dates_review_edits = False
        self.largest_page = 100

    def answer(self, request):
        self.actions.finish_due()
        path = request.url.path.removeprefix("/api/v3")
        if path in self.logs:
            is_signed_twice = "authorization" in request.headers
            return httpx2.Response(400 if is_signed_twice else 200, text=self.logs[path])
        token = request.headers.get("authorization", "").rpartition(" ")[2]
        by = next((login for login in TOKENS if TOKENS[login] == token), "")
        try:
            response = self._dispatch(request, path, by)
        except Refusal as refusal:
            response = refusal.response
        self.counted[by] += response.status_code != 304
        response.headers["date"] = format_datetime(self.now(), usegmt=True)
        return response

    def _dispatch(self, request, path, by):
        if not by:
            raise Refusal(401, "Bad credentials")
        if (request.method, request.url.path) == ("POST", "/api/graphql"):
            return graphql.answer(self, by, json.loads(request.content))
        for method, pattern, described, permission, handler in ROUTES:
            if method != request.method or not (found := pattern.fullmatch(path)):
                continue
            if permission in self.lacks:
                raise Refusal(403, "Resource not accessible by personal access token")
            names = [int(one) if one.isdigit() and len(one) < 40 else one for one in found.groups()]
            response = handler(self, call := Call(request, by, self.largest_page), *names)
            if not isinstance(response, httpx2.Response):
                response = httpx2.Response(201 if method == "POST" else 200, json=response)
            etag = response.headers["etag"] = f'W/"{hashlib.sha256(response.content).hexdigest()}"'
            if method == "GET" and request.headers.get("if-none-match") == etag:
                return httpx2.Response(304)
            if call.next:
                response.headers["link"] = f'<{call.next}>; rel="next"'
            self.exchanges.append((described, request, response))
            return response
        raise Refusal(404, "Not Found")

    def _time(self, later_s=0):
        return f"{self.now() + timedelta(seconds=later_s):%Y-%m-%dT%H:%M:%SZ}"

    def _post(self, by, number, body):
        id = next(self._ids)
        self.issues[number]["updated_at"] = self._time()
        url = f"{self.issues[number]['html_url']}#post-{id}"
        return {"id": id, "node_id": f"C_{id}", "user": user(by), "body": body, "html_url": url}

    def _note_edit(self, by, post):
        first = [(post["user"]["login"], post.get("created_at") or post["submitted_at"])]
        self.edits.setdefault(post["node_id"], first).insert(0, (by, self._time()))

    def _dates(self):
        return {"created_at": self._time(), "updated_at": self._time()}

    def _event(self, by, number, event, **more):
        self.issues[number]["updated_at"] = self._time()
        entry = {"id": next(self._ids), "event": event, "actor": user(by)}
        self.timelines[number].append({**entry, "created_at": self._time(), **more})

    def _set_state(self, by, number, state):
        if self.issues[number]["state"] != state:
            self.issues[number]["state"] = state
            self._event(by, number, "closed" if state == "closed" else "reopened")

    # -- the repository -----------------------------------------------------------------

    @route("GET", "/user")
    def me(self, call):
        if call.by == BOT:
            raise Refusal(403, "Resource not accessible by integration")
        return user(call.by) | {"id": 7}

    @route("GET", "")
    def repository(self, call):
        names = {"full_name": REPO, "html_url": f"{self.url}/{REPO}", "default_branch": "main"}
        flags = dict.fromkeys(("private", "has_issues"), True)
        flags["allow_merge_commit"] = self.method == "merge"
        flags |= {f"allow_{one}_merge": one == self.method for one in ("squash", "rebase")}
        rights = {"push": PERMISSIONS[call.by] != "read", "admin": PERMISSIONS[call.by] == "admin"}
        return {**names, **flags, "permissions": rights}

    @route("GET", "branches/{branch}", "Contents")
    def branch(self, call, name):
        if not (tip := self.git.tip(name)):
            raise Refusal(404, "Branch not found")
        is_protected = name == "main" and self.protection is not None
        return {"name": name, "commit": {"sha": tip}, "protected": is_protected}

    @route("GET", "contents/{path}", "Contents")
    def contents(self, call, path):
        if (text := self.git.show(call.query["ref"], path)) is None:
            raise Refusal(404, "Not Found")
        if text.startswith("tree "):
            return [{"type": "file", "path": f"{path}/{name}"} for name in text.splitlines()[2:]]
        return {"type": "file", "content": base64.encodebytes(text.encode()).decode()}

    @route("GET", "rules/branches/{branch}")
    def rules_of(self, call, name):
        return call.page(self.rules if name == "main" else [])

    @route("GET", "collaborators/{username}/permission")
    def permission(self, call, login):
        login = str(login)  # it may have only digits
        if login not in PERMISSIONS:
            raise Refusal(404, f"{login} is not a user")
        permission = PERMISSIONS[login]
        return {"permission": permission, "role_name": ROLES.get(login, permission)}

    @route("GET", "labels", "Issues")
    def list_labels(self, call):
        return call.page(self.labels)

    @route("POST", "labels", "Issues")
    def add_label(self, call):
        if any(one["name"] == call.body["name"] for one in self.labels):
            raise Refusal(422, "Validation Failed")
        self.labels.append(call.body)
        return call.body

    # -- issues -------------------------------------------------------------------------

    @route("POST", "issues", "Issues")
    def open_issue(self, call, kind="issues"):
        number = len(self.issues) + 1
        issue = {"id": next(self._ids), "number": number, "user": user(call.by), "state": "open"}
        issue |= {"title": call.body["title"], "body": call.body.get("body") or None}
        issue |= {"html_url": f"{self.url}/{REPO}/{kind}/{number}", "labels": [], "assignees": []}
        self.issues[number] = issue | self._dates()
        return self.issues[number]

    @route("GET", "issues", "Issues")
    def list_issues(self, call):
        return call.page(
            one
            for one in call.changed(reversed(self.issues.values()))
            if call.query.get("state", "open") in ("all", one["state"])
        )

    @route("GET", "issues/{issue_number}", "Issues")
    def issue(self, call, number):
        if number not in self.issues:
            raise Refusal(404, "Not Found")
        return self.issues[number]

    @route("PATCH", "issues/{issue_number}", "Issues")
    def edit_issue(self, call, number):
        issue = self.issues[number]
        self._set_state(call.by, number, call.body.get("state", issue["state"]))
        if call.body.get("title", issue["title"]) != issue["title"]:
            rename = {"from": issue["title"], "to": call.body["title"]}
            self._event(call.by, number, "renamed", rename=rename)
        if call.body.get("body", issue["body"]) != issue["body"]:
            self.edited[number] = self._time()
            first = [(issue["user"]["login"], issue["created_at"])]
            self.edits.setdefault(number, first).insert(0, (call.by, self._time()))
        issue |= {key: call.body[key] for key in ("title", "body") if key in call.body}
        issue["updated_at"] = self._time()
        if "assignees" in call.body:
            people = [user(login) for login in call.body["assignees"]]
            self._replace(call.by, number, "assignee", "assigned", people)
        return issue

    @route("PUT", "issues/{issue_number}/labels", "Issues")
    def set_labels(self, call, number):
        labels = [{"name": name} for name in call.body.get("labels", ())]
        self._replace(call.by, number, "label", "labeled", labels)
        return labels

    def _replace(self, by, number, field, event, new):
        old = self.issues[number][f"{field}s"]
        for one in (*old, *new):
            if (one in old) != (one in new):
                self._event(by, number, event if one in new else f"un{event}", **{field: one})
        self.issues[number][f"{field}s"] = new

    @route("GET", "issues/{issue_number}/timeline", "Issues")
    def timeline(self, call, number):
        return call.page(self.timelines[number])

    @route("POST", "issues/{issue_number}/comments", "Issues")
    def comment(self, call, number):
        if len(call.body["body"]) > 65_536:
            raise Refusal(422, "Validation Failed")
        comment = self._post(call.by, number, call.body["body"]) | self._dates()
        self.timelines[number].append({**comment, "event": "commented", "actor": user(call.by)})
        return comment

    @route("GET", "issues/{issue_number}/comments", "Issues")
    def comments(self, call, number):
        found = (one for one in self.timelines[number] if one["event"] == "commented")
        return call.page(_without(one, "event", "actor") for one in found)

    @route("PATCH", "issues/comments/{comment_id}", "Issues")
    def edit_comment(self, call, id):
        for number, timeline in self.timelines.items():
            for one in (one for one in timeline if one.get("id") == id):
                self._note_edit(call.by, one)
                one["body"] = call.body["body"]
                one["updated_at"] = self.issues[number]["updated_at"] = self._time()
                return _without(one, "event", "actor")
        raise Refusal(404, "Not Found")

    @route("DELETE", "issues/comments/{comment_id}", "Issues")
    def remove_comment(self, call, id):
        """It leaves no entry in the timeline. `delete_comment` is the case that does."""
        for timeline in self.timelines.values():
            timeline[:] = [one for one in timeline if one.get("id") != id]
        return httpx2.Response(204)

    # -- pull requests ------------------------------------------------------------------

    @route("POST", "pulls", "Pull requests")
    def open_pull(self, call):
        head, base = call.body["head"], call.body["base"]
        if not self.git.tip(head) or self.git.contains(base, head):
            raise Refusal(422, f"Validation Failed: No commits between {base} and {head}")
        for number, one in self.pulls.items():
            if (one["head"], one["base"], self.issues[number]["state"]) == (head, base, "open"):
                raise Refusal(422, f"Validation Failed: A pull request already exists for {head}.")
        issue = self.open_issue(call, "pull")
        issue["pull_request"] = {"html_url": issue["html_url"]}
        self.pulls[issue["number"]] = {"head": head, "base": base, "draft": False, "merge": {}}
        self.timelines[issue["number"]].append({"event": "committed", "sha": self.git.tip(head)})
        return self.pull(call, issue["number"])

    @route("GET", "pulls/{pull_number}", "Pull requests")
    def pull(self, call, number):
        if number not in self.pulls:
            raise Refusal(404, "Not Found")
        issue, pull = self.issues[number], self.pulls[number]
        if issue["state"] == "open":
            pull["sha"] = self.git.tip(pull["head"]) or pull["sha"]
            self.actions.notice(number, pull["sha"])
        return _without(issue, "pull_request") | {
            "head": {"ref": pull["head"], "sha": pull["sha"], "repo": {"id": 1}},
            "base": {"ref": pull["base"], "repo": {"id": 1}},
            "draft": pull["draft"],
            "merged": bool(pull["merge"]),
            "merged_at": None,
            "merge_commit_sha": "f" * 40,  # that of a test merge, until the real one
            "mergeable_state": self._merge_state(number),
            **pull["merge"],
        }

    @route("GET", "pulls", "Pull requests")
    def list_pulls(self, call):
        return call.page(
            _without(self.pull(call, number), "merged", "merged_by", "mergeable_state")
            for number, one in reversed(self.pulls.items())
            if call.query.get("state", "open") in ("all", self.issues[number]["state"])
            and call.query.get("head") in (None, f"acme:{one['head']}")
        )

    @route("PATCH", "pulls/{pull_number}", "Pull requests")
    def edit_pull(self, call, number):
        pull = self.pulls[number]
        if call.body.get("state") == "open" and (pull["merge"] or not self.git.tip(pull["head"])):
            raise Refusal(422, "Validation Failed: state cannot be changed")
        pull["base"] = call.body.get("base", pull["base"])
        self.edit_issue(call, number)
        return self.pull(call, number)

    @route("GET", "pulls/{pull_number}/commits", "Pull requests")
    def list_commits(self, call, number):
        pull = self.pulls[number]
        return call.page(
            {"sha": id, "parents": [{"sha": one} for one in parents], "commit": {"message": text}}
            for (id, *parents), text in self.git.commits(pull["base"], pull["head"])
        )

    @route("POST", "pulls/{pull_number}/requested_reviewers", "Pull requests")
    def request_review(self, call, number):
        for login in call.body["reviewers"]:
            if self.issues[number]["user"] == user(login):
                raise Refusal(422, "Review cannot be requested from pull request author.")
            if login not in PERMISSIONS:
                raise Refusal(422, "Reviews may only be requested from collaborators.")
            self._event(call.by, number, "review_requested", requested_reviewer=user(login))
        return {"number": number}

    @route("POST", "pulls/{pull_number}/reviews", "Pull requests")
    def review(self, call, number):
        state = VERDICTS[call.body["event"]]
        if state != "COMMENTED" and self.issues[number]["user"] == user(call.by):
            raise Refusal(422, "Can not review your own pull request")
        review = self._post(call.by, number, call.body.get("body", ""))
        review |= {"commit_id": self.pull(call, number)["head"]["sha"], "state": state}
        review["submitted_at"] = self._time()
        entry = {"event": "reviewed", "state": state.lower(), "updated_at": self._time()}
        self.timelines[number].append(review | entry | {"body": review["body"] or None})
        review["user"] = review["user"] | {"login": call.by}
        self.reviews[number].append(review)
        for one in call.body.get("comments", ()):
            line = self._post(call.by, number, "") | one | {"original_line": one["line"]}
            line["created_at"] = self._time(-self.drafting_s)
            line["updated_at"] = self._time(self.line_delay_s)
            line["position"] = min(one["line"], 5)  # it counts the lines of the diff
            self.lines[number].append(line | {"pull_request_review_id": review["id"]})
            self.open_threads.add(number)
        return httpx2.Response(200, json=review)

    @route("PUT", "pulls/{pull_number}/reviews/{review_id}", "Pull requests")
    def edit_review(self, call, number, id):
        """The reference promises no time of the edit, and no change of the pull request's.

        Recorded timelines do have such a time, as with `dates_review_edits`."""
        self._note_edit(call.by, _with_id(self.reviews[number], id))
        if self.dates_review_edits:
            _with_id(self.timelines[number], id)["updated_at"] = self._time()
        for one in (*self.timelines[number], *self.reviews[number]):
            if one.get("id") == id:
                one["body"] = call.body["body"]
        return _with_id(self.reviews[number], id)

    @route("PUT", "pulls/{pull_number}/reviews/{review_id}/dismissals", "Pull requests")
    def dismiss(self, call, number, id):
        entry, review = _with_id(self.timelines[number], id), _with_id(self.reviews[number], id)
        was = {"state": entry["state"], "review_id": id, "dismissal_message": call.body["message"]}
        self._event(call.by, number, "review_dismissed", dismissed_review=was)
        entry["state"], review["state"] = "dismissed", "DISMISSED"
        return review

    @route("POST", "pulls/{pull_number}/comments/{comment_id}/replies", "Pull requests")
    def reply(self, call, number, id):
        """A reply gets a review of its own, which the timeline lacks."""
        new = self._post(call.by, number, call.body["body"]) | self._dates()
        call.body = {"event": "COMMENT"}
        new["pull_request_review_id"] = self.review(call, number).json()["id"]
        self.timelines[number].pop()
        self.lines[number].append(_with_id(self.lines[number], id) | new | {"in_reply_to_id": id})
        return self.lines[number][-1]

    @route("PATCH", "pulls/comments/{comment_id}", "Pull requests")
    def edit_line(self, call, id):
        line = _with_id((one for lines in self.lines.values() for one in lines), id)
        self._note_edit(call.by, line)
        line |= {"body": call.body["body"], "updated_at": self._time()}
        return line

    @route("POST", "commits/{commit_sha}/comments", "Contents")
    def comment_on_commit(self, call, commit):
        [number] = [number for number, one in self.pulls.items() if one["sha"] == commit]
        comment = self._post(call.by, number, call.body["body"]) | self._dates()
        self.timelines[number].append({"event": "commit-commented", "comments": [comment]})
        return comment

    @route("GET", "pulls/{pull_number}/reviews", "Pull requests")
    def list_reviews(self, call, number):
        return call.page(self.reviews[number])

    @route("GET", "pulls/{pull_number}/reviews/{review_id}/comments", "Pull requests")
    def lines_of_review(self, call, number, id):
        """GitHub gives no `line` here, against its description (hub4j/github-api#2188)."""
        found = (one for one in self.lines[number] if one["pull_request_review_id"] == id)
        return call.page(_without(one, "line", "start_line", "side") for one in found)

    @route("GET", "pulls/{pull_number}/comments", "Pull requests")
    def line_comments(self, call, number):
        return call.page(call.changed(self.lines[number]))

    def add_entry(self, by, number, kind):
        """For the kinds that no call of the REST API causes, such as those of Copilot."""
        self._event(by, number, kind)

    def outdate_lines(self, number):
        """They keep their words, and may get a new time."""
        for one in self.lines[number]:
            one["line"] = None
            one["updated_at"] = self.issues[number]["updated_at"] = self._time()

    def detach_lines(self, number):
        """Old comments on lines belong to no review, and have an entry in the timeline."""
        for one in self.lines[number]:
            one["pull_request_review_id"] = None
            self.timelines[number].append({"event": "line-commented", "comments": [one]})

    def delete_account(self, login):
        """Its comments pass to `ghost`. Its reviews and their lines have no user."""
        for posts in (*self.timelines.values(), *self.reviews.values(), *self.lines.values()):
            for one in (one for one in posts if one.get("user") == user(login)):
                one["user"] = user("ghost") if one.get("event") == "commented" else None

    def delete_comment(self, by, number, id):
        self.timelines[number].remove(_with_id(self.timelines[number], id))
        self._event(by, number, "comment_deleted")

    def _merge_state(self, number):
        pull, rules = self.pulls[number], self.protection or {}
        if self.issues[number]["state"] != "open":
            return "unknown"
        if self.git.conflicts(pull["base"], pull["sha"]):
            return "dirty"
        if rules.get("strict") and not self.git.contains(pull["sha"], pull["base"]):
            return "behind"
        results = {name: one["state"] for name, one in self.statuses[pull["sha"]].items()}
        for one in self.checks[pull["sha"]]:
            has_passed = one["conclusion"] in ("success", "skipped", "neutral")
            results[one["name"]] = "success" if has_passed else one["conclusion"]
        verdicts = {
            one["user"]["login"]: one["state"]
            for one in self.reviews[number]
            if one["state"] != "COMMENTED"
            and one["user"]
            and PERMISSIONS.get(one["user"]["login"], "read") != "read"
        }
        if list(verdicts.values()).count("APPROVED") < rules.get("approvals", 0):
            return "blocked"
        if any(results.get(name) != "success" for name in rules.get("statuses", ())):
            return "blocked"
        if rules.get("threads") and number in self.open_threads:
            return "blocked"
        if {"type": "required_signatures"} in self.rules:
            return "blocked"
        return "clean" if set(results.values()) <= {"success"} else "unstable"

    @route("PUT", "pulls/{pull_number}/merge", "Contents")
    def merge(self, call, number):
        seen, pull = self.pull(call, number), self.pulls[number]
        if seen["mergeable_state"] in ("unknown", "dirty") or pull["draft"]:
            raise Refusal(405, "Pull Request is not mergeable")
        if call.body.get("sha", pull["sha"]) != pull["sha"]:
            raise Refusal(409, "Head branch was modified. Review and try the merge again.")
        if seen["mergeable_state"] in ("blocked", "behind") and PERMISSIONS[call.by] != "admin":
            raise Refusal(405, "Repository rule violations found")
        if call.body.get("merge_method") != self.method:
            raise Refusal(405, "Merge commits are not allowed on this repository.")
        if self.method == "rebase" and self.git.has_resolved_conflict(pull["base"], pull["sha"]):
            raise Refusal(405, "This branch can't be rebased")
        title = call.body.get("commit_title", seen["title"])
        message = f"{title}\n\n{call.body.get('commit_message', seen['body'])}"
        commit = self.git.merge(number, pull["base"], pull["sha"], self.method, message)
        pull["merge"] = {"merge_commit_sha": commit, "merged_at": self._time()}
        pull["merge"]["merged_by"] = user(call.by)
        for closed in (number, *map(int, CLOSES.findall(f"{seen['body']} {message}"))):
            self._set_state(call.by, closed, "closed")
        return {"sha": commit, "merged": True, "message": "Pull Request successfully merged"}

    @route("PUT", "pulls/{pull_number}/merge-async", "Contents")
    def enqueue(self, call, number):
        self.queue.append((number, call.body["sha"]))
        if not self.queue_failure:
            self._event(call.by, number, "added_to_merge_queue")
        return httpx2.Response(202, json={"status": "pending", "details": {"uuid": "1"}})

    @route("GET", "pulls/{pull_number}/merge-async/{uuid}", "Contents")
    def enqueued(self, call, number, uuid):
        status = "failed" if self.queue_failure else "enqueued"
        return {"status": status, "details": {"message": self.queue_failure}}

    def dequeue(self, number):
        self.queue = [one for one in self.queue if one[0] != number]
        self._event(BOT, number, "removed_from_merge_queue")

    # -- CI -----------------------------------------------------------------------------

    @route("POST", "statuses/{sha}", "Commit statuses")
    def set_status(self, call, commit):
        self.statuses[commit][call.body["context"]] = call.body
        return call.body

    @route("GET", "commits/{ref}/status", "Commit statuses")
    def status(self, call, commit):
        found = self.statuses[commit].values()
        return {"total_count": len(found), "statuses": call.page(found)}

    @route("GET", "commits/{ref}/check-runs", "Checks")
    def check_runs(self, call, commit):
        return {"check_runs": call.page(self.checks[commit])}

    @route("GET", "actions/runs", "Actions")
    def workflow_runs(self, call):
        runs = reversed(self.runs[call.query["head_sha"]])
        found = (one for one in runs if call.query.get("event") in (None, one["event"]))
        return {"workflow_runs": call.page(found)}

    @route("GET", "actions/runs/{run_id}/jobs", "Actions")
    def jobs_of(self, call, run):
        return {"jobs": call.page(self.jobs[run])}

    @route("GET", "actions/jobs/{job_id}/logs", "Actions")
    def log(self, call, job):
        return httpx2.Response(302, headers={"location": f"{self.url}/logs/{job}"})

    def run_workflow(self, commit, conclusion, log=""):
        """Add a run of the workflow CI, whose job is `test`. Without a conclusion it still runs."""
        result = {"status": "completed" if conclusion else "in_progress", "conclusion": conclusion}
        run, job = next(self._ids), next(self._ids)
        workflow = {"name": "CI", "workflow_id": 1, "event": "pull_request"}
        self.runs[commit].append({"id": run, **workflow, **result})
        self.jobs[run] = [{"id": job, "name": "test", **result}]
        self.checks[commit] = [{**self.jobs[run][0], "app": {"slug": "github-actions"}}]
        self.logs[f"/logs/{job}"] = log


def _with_id(entries, id):
    if (found := next((one for one in entries if one.get("id") == id), None)) is None:
        raise Refusal(404, "Not Found")
    return found


def _without(entry, *keys):
    return {key: value for key, value in entry.items() if key not in keys}
