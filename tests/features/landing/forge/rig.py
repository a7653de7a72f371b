"""One way to act on the real Gitea and on GitHub's double, both with git over HTTP.

    with on_github(folder) as forge: ...
    with on_gitea(folder, gitea) as forge: ...

A node uses `forge.clone_url`, which leads through a relay that can fail. In `acme/app`, ada is an
admin, fixer and reviewer may push, and triage may only read. Pull requests are squashed,
unless `merge_by` names another method.
"""

import contextlib
import os
import subprocess
import threading
from base64 import b64decode
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx2

from tests.end_to_end.harness import until
from tests.features.landing.forge.github import PERMISSIONS, REPO, TOKENS, GitHub

HURRIED = os.pathsep.join(map(str, (Path(__file__).parent / "hurried", Path(__file__).parents[4])))
"""With this PYTHONPATH, a node waits seconds for the forge where it would wait minutes."""

GIT = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
GIT |= {f"GIT_{who}_NAME": "Ada" for who in ("AUTHOR", "COMMITTER")}
GIT |= {f"GIT_{who}_EMAIL": "ada@example.org" for who in ("AUTHOR", "COMMITTER")}
SMALL_PAGE = 5
"""Each story then has threads of several pages."""

OF_ONE_HOP = ("content-length", "transfer-encoding", "connection", "host", "accept-encoding")
PROTECTED = """#!/bin/sh
[ "$1" != refs/heads/main ] || { echo "GH006: Protected branch update failed for $1."; exit 1; }
"""


def sh(folder, script):
    done = subprocess.run(
        ["sh", "-ec", script], cwd=folder, env=GIT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


class Relay(BaseHTTPRequestHandler):
    """Gives each request to `server.answer`, and closes the connection if that returns None."""

    def relay(self):
        headers = {k: v for k, v in self.headers.items() if k.lower() not in OF_ONE_HOP}
        url = f"http://127.0.0.1:{self.server.server_port}{self.path}"
        request = httpx2.Request(self.command, url, headers=headers, content=self._body())
        if (response := self.server.answer(request)) is None:
            return
        self.send_response_only(response.status_code)
        for name, value in response.headers.items():
            if name not in (*OF_ONE_HOP, "content-encoding"):
                self.send_header(name, value)
        self.send_header("content-length", len(response.content))
        with contextlib.suppress(ConnectionError):  # the node was killed
            self.end_headers()
            self.wfile.write(response.content)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = relay

    def _body(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        while "transfer-encoding" in self.headers and (size := int(self.rfile.readline(), 16)):
            body += self.rfile.read(size + 2)[:-2]
        return body


@contextlib.contextmanager
def serving(answer):
    with ThreadingHTTPServer(("127.0.0.1", 0), Relay) as server:
        server.answer = answer
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Rig:
    """`fault(request, send)` answers the node's requests. `writes` and `reads` note them.

    `reads` counts only the first two pages of a list."""

    def __init__(self, folder):
        self.fault = None
        self.method = "squash"
        self.writes, self.reads = [], Counter()
        self.checkout = folder / "person"
        self.checkout.mkdir()
        sh(self.checkout, "git init -qb main")

    @contextlib.contextmanager
    def relayed(self):
        with serving(self._answer) as self.url:
            self.clone_url = f"{self.url}/{REPO}.git"
            yield self

    def _answer(self, request):
        return self.fault(request, self._pass_on) if self.fault else self._pass_on(request)

    def _pass_on(self, request):
        path = request.url.path.partition(f"/repos/{REPO}/")[2]
        if request.method == "GET":
            is_counted = request.url.params.get("page", "1") in ("1", "2")
            self.reads[path] += is_counted
        elif path:
            self.writes.append(f"{request.method} {path}")
        response = self.send(request)
        if request.method != "GET" and path and response.is_error:  # for a failed test's output
            print("the forge refused", request.method, path, response.text[:200])
        return response

    def api(self, by, method, path, body=None):
        url = f"{self.url}{self.prefix}/repos/{REPO}/{path}".rstrip("/")
        headers = {"Authorization": f"token {self.tokens[by]}"}
        response = self.send(httpx2.Request(method, url, json=body, headers=headers))
        assert response.is_success, (method, path, response.status_code, response.text)
        return response.json() if response.content else None

    def git(self, script):
        """Run a script in a person's checkout, after a fetch."""
        return sh(self.checkout, f"git fetch -qp origin; {script}")

    def push(self, branch, script):
        """Commit what the script changes, on the branch or else on a new one from main."""
        start = f"git checkout -q origin/{branch} -- 2>/dev/null || git checkout -q origin/main"
        commit = "git add -A; git commit -qm 'By a person'"
        push = f"git push -q origin HEAD:refs/heads/{branch}"
        return self.git(f"{start}; {script}; {commit}; {push}; git rev-parse HEAD")

    def open_issue(self, by, title, body=""):
        return self.api(by, "POST", "issues", {"title": title, "body": body})["number"]

    def edit_issue(self, by, number, **changes):
        self.api(by, "PATCH", f"issues/{number}", changes)

    def add_label(self, name):
        self.api("ada", "POST", "labels", {"name": name, "color": "00aabb"})

    def label(self, by, number, *names):
        """Replace the issue's labels. They must exist."""
        self.api(by, "PUT", f"issues/{number}/labels", {"labels": names} if names else {})

    def comment(self, by, number, text):
        self.api(by, "POST", f"issues/{number}/comments", {"body": text})

    def comments(self, number):
        return [one["body"] for one in self.api("ada", "GET", f"issues/{number}/comments")]

    def standing(self, number):
        """The text of the node's status comment."""
        found = [text for text in self.comments(number) if text.endswith("-status -->")]
        assert len(found) <= 1
        return "".join(found)

    def requested(self, number):
        """The login of each request for a review, in order."""
        events = self.api("ada", "GET", f"issues/{number}/timeline")
        return [
            (one.get("requested_reviewer") or one["assignee"])["login"]
            for one in events
            if (one.get("event") or one["type"]).startswith("review_request")
        ]

    def issue(self, number):
        return self.api("ada", "GET", f"issues/{number}")

    def open_pull(self, by, branch):
        new = {"title": "By a person", "head": branch, "base": "main"}
        return self.api(by, "POST", "pulls", new)["number"]

    def pull(self, number):
        return self.api("ada", "GET", f"pulls/{number}")

    def pulls(self):
        return sorted(self.api("ada", "GET", "pulls?state=all"), key=lambda one: one["number"])

    def status(self, commit, state, description="", name="ci/test"):
        status = {"state": state, "context": name, "description": description}
        self.api("ada", "POST", f"statuses/{commit}", status)

    def approve(self, by, number, text=""):
        self.api(by, "POST", f"pulls/{number}/reviews", {"event": self.approval, "body": text})

    def request_changes(self, by, number, text, lines=()):
        """`lines` has (path, line, text)."""
        comments = [{"path": path, self.line: line, "body": body} for path, line, body in lines]
        review = {"event": "REQUEST_CHANGES", "body": text, "comments": comments}
        self.api(by, "POST", f"pulls/{number}/reviews", review)


class GiteaRig(Rig):
    vendor, prefix, approval, line = "gitea", "/api/v1", "APPROVED", "new_position"

    def __init__(self, folder, gitea, http, page):
        super().__init__(folder)
        self.page = page
        self.tokens, self.server, self._http = gitea.tokens, gitea, http
        gitea.api("ada", "PUT", "collaborators/triage", {"permission": "read"})
        gitea.api("ada", "PATCH", "", {"has_pull_requests": True, "default_merge_style": "squash"})
        self.origin = gitea.clone_url.replace("://", f"://ada:{self.tokens['ada']}@")
        sh(self.checkout, f"git remote add origin {self.origin}")

    def _pass_on(self, request):
        """After 1.25, a read without `page` gets the first one, and Forgejo does the same.

        `page` stands for the setting MAX_RESPONSE_ITEMS. A list without pages ignores both."""
        if self.page and request.method == "GET" and request.url.path.startswith(self.prefix):
            asked = request.url.params
            limit = min(int(asked.get("limit", 30)), self.page)
            paging = {"page": asked.get("page", 1), "limit": limit}
            request.url = request.url.copy_merge_params(paging)
        return super()._pass_on(request)

    def send(self, request):
        request.url = request.url.copy_with(port=httpx2.URL(self.server.url).port)
        return self._http.send(request)

    def protect(self, approvals=0, statuses=(), strict=False):
        rule = {"rule_name": "main", "required_approvals": approvals}
        rule |= {"enable_status_check": bool(statuses), "status_check_contexts": statuses}
        self.api("ada", "POST", "branch_protections", {**rule, "block_on_outdated_branch": strict})

    def merge_by(self, method):
        self.method = method
        self.api("ada", "PATCH", "", {"has_pull_requests": True, "default_merge_style": method})

    def merge(self, number):
        """As an admin. Gitea refuses while it still tests the pull request for conflicts."""

        def is_merged():
            with contextlib.suppress(AssertionError):
                how = {"Do": self.method, "force_merge": True}
                self.api("ada", "POST", f"pulls/{number}/merge", how)
            return self.pull(number)["merged"]

        until(is_merged, 60)

    def set_draft(self, number, is_draft):
        self.edit_issue("ada", number, title="WIP: Work" if is_draft else "Work")


class BareRepository:
    """The git behind the double."""

    def __init__(self, path):
        self.path = path
        sh(path.parents[1], f"git init -q --bare -b main {path}")

    def _git(self, *args):
        command = ["git", "-C", self.path, *args]
        return subprocess.run(command, env=GIT, capture_output=True, text=True, check=False)

    def tip(self, branch):
        return self._git("rev-parse", "-q", "--verify", f"refs/heads/{branch}").stdout.strip()

    def contains(self, commit, ancestor):
        return self._git("merge-base", "--is-ancestor", ancestor, commit).returncode == 0

    def conflicts(self, base, head):
        return self._git("merge-tree", "--write-tree", base, head).returncode != 0

    def has_resolved_conflict(self, base, head):
        merges = self._git("log", "--merges", "--format=%P", f"{base}..{head}").stdout
        return any(self.conflicts(*line.split()) for line in merges.splitlines())

    def show(self, branch, path):
        shown = self._git("show", f"{branch}:{path}")
        return None if shown.returncode else shown.stdout

    def commits(self, base, head):
        log = self._git("log", "-z", "--reverse", "--format=%H %P%n%B", f"{base}..{head}").stdout
        entries = (one.partition("\n") for one in log.split("\0") if one)
        return [(ids.split(), text.strip()) for ids, _, text in entries]

    def merge(self, number, base, head, method, message):
        self._git("update-ref", f"refs/pull/{number}/head", head).check_returncode()
        if method == "rebase":
            return self._rebase(base, head)
        return self.squash(base, head, message, *(("-p", head) if method == "merge" else ()))

    def _rebase(self, base, head):
        """GitHub makes new commits also where it could fast-forward."""
        script = f"""git worktree add -q --detach ../rebase {head}; cd ../rebase
            git rebase -q --no-ff {base}; git update-ref refs/heads/{base} HEAD
            git worktree remove ."""
        sh(self.path, script)
        return self.tip(base)

    def squash(self, base, head, message, *parents):
        tree = self._git("merge-tree", "--write-tree", base, head).stdout.strip()
        commit = self._git("commit-tree", tree, "-p", base, *parents, "-m", message).stdout.strip()
        self._git("update-ref", f"refs/heads/{base}", commit).check_returncode()
        return commit

    def answer(self, request):
        login = b64decode(request.headers.get("authorization", "").removeprefix("Basic ")).decode()
        if not (by := next((name for name in TOKENS if TOKENS[name] in login), "")):
            return httpx2.Response(401, headers={"www-authenticate": 'Basic realm="GitHub"'})
        variables = {
            "GIT_PROJECT_ROOT": str(self.path.parents[1]),
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_PROTOCOL": request.headers.get("git-protocol", ""),
            "REMOTE_USER": "" if PERMISSIONS[by] == "read" else by,
            "REQUEST_METHOD": request.method,
            "PATH_INFO": request.url.path.replace(f"{REPO}/", f"{REPO}.git/"),
            "QUERY_STRING": request.url.query.decode(),
            "CONTENT_TYPE": request.headers.get("content-type", ""),
            "HTTP_CONTENT_ENCODING": request.headers.get("content-encoding", ""),
        }
        command = ["git", "http-backend"]
        done = subprocess.run(
            command, input=request.content, env=GIT | variables, capture_output=True, check=False
        )
        head, _, body = done.stdout.partition(b"\r\n\r\n")
        headers = dict(line.split(": ", 1) for line in head.decode().splitlines())
        return httpx2.Response(int(headers.pop("Status", "200")[:3]), headers=headers, content=body)


class GitHubRig(Rig):
    vendor, prefix, approval, line, tokens = "github", "/api/v3", "APPROVE", "line", TOKENS

    def __init__(self, folder):
        super().__init__(folder)
        self.origin = folder / f"{REPO}.git"
        self.server = GitHub(BareRepository(self.origin))
        self._lock = threading.Lock()
        sh(self.checkout, f"git remote add origin {self.origin}; echo '# app' > README.md")
        sh(self.checkout, "git add .; git commit -qm Start; git push -q origin main")

    def send(self, request):
        if request.url.path.startswith(f"/{REPO}"):
            return self.server.git.answer(request)
        with self._lock:
            return self.server.answer(request)

    def protect(self, approvals=0, statuses=(), strict=False):
        self.server.protection = {"approvals": approvals, "statuses": statuses, "strict": strict}
        parameters = {"required_approving_review_count": approvals}
        self.server.rules = [{"type": "pull_request", "parameters": parameters}]
        (self.origin / "hooks/update").write_text(PROTECTED)
        (self.origin / "hooks/update").chmod(0o755)

    def merge_by(self, method):
        self.method = self.server.method = method

    def merge(self, number):
        self.api("ada", "PUT", f"pulls/{number}/merge", {"merge_method": self.method})

    def set_draft(self, number, is_draft):
        self.server.pulls[number]["draft"] = is_draft


@contextlib.contextmanager
def on_github(folder):
    with GitHubRig(folder).relayed() as rig:
        rig.server.url = rig.url
        yield rig


@contextlib.contextmanager
def on_gitea(folder, gitea, page=0):
    """With `page`, the relay gives each list in pages of that size, as later versions do."""
    http = httpx2.Client(trust_env=False, timeout=60)
    with http, GiteaRig(folder, gitea, http, page).relayed() as rig:
        yield rig
