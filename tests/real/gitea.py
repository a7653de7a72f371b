"""A real Gitea on loopback, with users, tokens and the private repository `acme/app`.

    from tests.real.gitea import gitea, gitea_server  # the fixtures

`gitea` gives each test a new repository in one server. All users may write to it, and ada owns it.
"""

import os
import shutil
import socket
import subprocess
import tempfile
from base64 import b64encode
from contextlib import suppress
from pathlib import Path

import httpx2
import pytest

from tests.end_to_end.harness import SECRET, until
from tests.real.parts import program

USERS = ("ada", "triage", "fixer", "reviewer")
REPO = "acme/app"
NOBODY = 65534

SETTINGS = """
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
[security]
INSTALL_LOCK = true
[webhook]
ALLOWED_HOST_LIST = loopback
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
"""

EVENTS = ["push", "issues", "pull_request"]
"""The last two stand for all events of issues and of pull requests."""


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Gitea:
    """`tokens` is by user. `env` has them as variables, such as GITEA_FIXER."""

    def __init__(self):
        self._program = program("gitea")
        self._folder = Path(tempfile.mkdtemp(prefix="gitea-"))
        self._process = None
        self.url = f"http://127.0.0.1:{free_port()}"
        self.clone_url = f"{self.url}/{REPO}.git"
        self.tokens = {}
        self._http = httpx2.Client(base_url=f"{self.url}/api/v1", trust_env=False, timeout=60)

    @property
    def env(self):
        return {f"GITEA_{user.upper()}": token for user, token in self.tokens.items()}

    def start(self):
        settings = self._folder / "custom/conf/app.ini"
        settings.parent.mkdir(parents=True)
        settings.write_text(SETTINGS.format(port=self.url.rpartition(":")[2]))
        if os.getuid() == 0:
            for path in (self._folder, *self._folder.rglob("*")):
                os.chown(path, NOBODY, NOBODY)
        self._command("migrate")
        self._command("admin user create --admin --username ada", *_account("ada"))
        self._process = self._spawn("web")
        until(self._is_up, 120, why="Gitea answers")
        self.tokens["ada"] = self.new_token("ada", "all")
        for user in USERS[1:]:
            account = {"username": user, "password": f"{user}-password"}
            account |= {"email": f"{user}@example.org", "must_change_password": False}
            self.api("ada", "POST", "/admin/users", account)
            self.tokens[user] = self.new_token(user, "all")
        self.api("ada", "POST", "/orgs", {"username": "acme"})

    def stop(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        self._http.close()
        shutil.rmtree(self._folder, ignore_errors=True)

    def output(self):
        return (self._folder / "output").read_text(errors="replace")

    def new_token(self, user, *scopes):
        body = {"name": os.urandom(6).hex(), "scopes": scopes}
        made = self._http.post(f"/users/{user}/tokens", json=body, auth=(user, f"{user}-password"))
        return made.raise_for_status().json()["sha1"]

    def api(self, user, method, path, body=None):
        """Call the API as `user`. A path without a leading slash is below the repository's."""
        path = path if path.startswith("/") else f"/repos/{REPO}/{path}".rstrip("/")
        headers = {"Authorization": f"token {self.tokens[user]}"}
        response = self._http.request(method, path, json=body, headers=headers)
        assert response.is_success, (method, path, response.status_code, response.text)
        return response.json() if response.content else None

    def create_repository(self):
        new = {"name": "app", "private": True, "auto_init": True, "default_branch": "main"}
        self.api("ada", "POST", "/orgs/acme/repos", new)
        for user in USERS[1:]:
            self.api("ada", "PUT", f"collaborators/{user}", {"permission": "write"})

    def hook(self, url, secret=SECRET, content_type="json"):
        """Send the repository's events to `url`, such as a node's `/webhooks/gitea`."""
        config = {"url": url, "secret": secret, "content_type": content_type}
        hook = {"type": "gitea", "active": True, "events": EVENTS, "config": config}
        return self.api("ada", "POST", "hooks", hook)["id"]

    def commit(self, user, path, text, new_branch=""):
        """Add a file to `main`, or to a new branch from it."""
        file = {"content": b64encode(text.encode()).decode(), "new_branch": new_branch}
        self.api(user, "POST", f"contents/{path}", file)

    def open_issue(self, user, title, body="", **more):
        return self.api(user, "POST", "issues", {"title": title, "body": body, **more})["number"]

    def open_pull(self, user, title, head):
        pull = {"title": title, "head": head, "base": "main"}
        return self.api(user, "POST", "pulls", pull)["number"]

    def comment(self, user, number, text):
        return self.api(user, "POST", f"issues/{number}/comments", {"body": text})

    def review(self, user, number, state, text="", lines=()):
        """`state` is APPROVED, REQUEST_CHANGES or COMMENT; `lines` has (path, line, text)."""
        comments = [{"path": p, "new_position": line, "body": body} for p, line, body in lines]
        review = {"event": state, "body": text, "comments": comments}
        return self.api(user, "POST", f"pulls/{number}/reviews", review)

    def comments(self, number, by=""):
        """The texts of the comments, without crewlet's hidden marker."""
        return [
            one["body"].partition("\n\n<!-- crewlet:")[0]
            for one in self.api("ada", "GET", f"issues/{number}/comments")
            if by in ("", one["user"]["login"])
        ]

    def _spawn(self, *words):
        """Gitea refuses to run as root."""
        user = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.getuid() == 0 else {}
        path = os.pathsep.join([str(self._program.parent), os.defpath])
        with (self._folder / "output").open("ab") as output:
            return subprocess.Popen(
                [self._program, "-w", self._folder, *words],
                cwd=self._folder,
                env={"HOME": str(self._folder), "USER": "git", "PATH": path},
                stdout=output,
                stderr=output,
                **user,
            )

    def _command(self, words, *more):
        code = self._spawn(*words.split(), *more).wait(120)
        assert code == 0, self.output()[-2000:]

    def _is_up(self):
        assert self._process.poll() is None, self.output()[-2000:]
        with suppress(httpx2.TransportError):
            return self._http.get("/version").is_success
        return False


def _account(user):
    password = f"--password={user}-password"
    return password, f"--email={user}@example.org", "--must-change-password=false"


@pytest.fixture(scope="module")
def gitea_server():
    server = Gitea()
    try:
        server.start()
        yield server
    finally:
        server.stop()


@pytest.fixture
def gitea(gitea_server):
    gitea_server.create_repository()
    logged = len(gitea_server.output())
    yield gitea_server
    print(gitea_server.output()[logged:])  # for a failed test's output
    gitea_server.api("ada", "DELETE", "")
