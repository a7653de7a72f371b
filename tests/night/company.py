"""The company that `crewlet init` writes, with `merge: auto`, and its node as a real process."""

import json
import os
import subprocess
import sys
import time
from contextlib import suppress

import psutil
import yaml

from actors.admin import AdminClient, CallFailed, NoAnswer, NotRunning
from tests.night.agents import CHECK, SCHEDULED
from tests.real.parts import program
from tests.real.vendor_server import MODELS

CREWLET = [sys.executable, "-m", "crewlet"]
PRICE = {"input": 3, "output": 15}
"""Stated in the file, so that the endpoint's books need none of the node's code."""
WAIT_S = 900


class Company:
    """`disk` is a small file system, which has the node's data."""

    def __init__(self, folder, disk):
        self.folder = folder
        self.data = disk / "data"
        self.process = None
        self._started = set()
        self._env = {"PATH": os.environ["PATH"], "HOME": str(folder / "home"), "LANG": "C.UTF-8"}
        self._env["CREWLET_DATA"] = str(self.data)

    def run(self, *command, typed="", **env):
        how = {"cwd": self.folder, "env": self._env | env, "capture_output": True, "text": True}
        done = subprocess.run(command, input=typed, check=False, **how)
        assert done.returncode in (0, 4), f"{command}: {done.stdout}{done.stderr}"  # 4 is partial
        return done.stdout

    def json(self, *words):
        return json.loads(self.run(*CREWLET, *words, "-o", "json"))

    def git(self, *words):
        return self.run("git", "-C", "app", "-c", "user.name=Ada", "-c", "user.email=", *words)

    def ask(self, verb, /, **args):
        """Return no rows while the node cannot answer."""
        with suppress(NotRunning, NoAnswer, CallFailed):
            return list(AdminClient(self.data).call(verb, args))
        return []

    def write(self, endpoint):
        (self.folder / "home").mkdir()
        (self.folder / "app/parts").mkdir(parents=True)
        (self.folder / "app/parts/first").write_text("ok\n")
        (self.folder / "app/test.sh").write_text(CHECK)
        for words in ("init -b main", "add -A", "commit -m Start"):
            self.git(*words.split())
        model = {"model": MODELS["claude"], "base_url": endpoint.url}
        options = [
            "--handler=agent",
            "--provider=anthropic",
            "--repo=app",
            "--person=Ada",
            "--name=Acme",
        ]
        options += [f"--role={name}" for name in ("Dev", "Web", "Ops", "Desk", "Tidy", "Claude")]
        options += ["--model", model["model"], "--base-url", endpoint.url]
        keys = {"ANTHROPIC_API_KEY": endpoint.key, "NOTIFY_URL": f"{endpoint.url}/notices"}
        noon = f"Etc/GMT{time.gmtime().tm_hour - 12:+d}"  # so that the budget's day does not end
        self.run(*CREWLET, "init", *options, TZ=noon, **keys)
        file = self.folder / "company.yaml"
        company = yaml.safe_load(file.read_text())
        company["workspace"] |= {"check": "sh test.sh", "merge": "auto"}
        company["models"]["main"]["price"] = PRICE
        claude = {"program": "claude", "executable": str(program("claude"))}
        company["roles"][-1]["handler"] = claude | model
        tidy = {"name": "tidy", "cron": "* * * * *", "text": SCHEDULED}
        company["roles"][-2]["schedules"] = [tidy]
        # Only the waits are shorter than in a real night.
        company["stalled_after_s"] = 8
        company["notify"] |= {"alarms_after_s": 3, "report": "* * * * *"}
        file.write_text(yaml.safe_dump(company, sort_keys=False))

    def start(self, *options):
        with (self.folder / "node.log").open("ab") as log:
            how = {"cwd": self.folder, "env": self._env, "stdout": log, "stderr": log}
            self.process = psutil.Popen(
                [*CREWLET, "up", *options], stdin=subprocess.DEVNULL, start_new_session=True, **how
            )
        self.until(lambda: self.ask("status"), "the node answers")

    def until(self, condition, what):
        """Poll slowly, because some conditions read a whole report."""
        deadline = time.monotonic() + WAIT_S
        while not (value := condition()):
            assert self.process.poll() is None, f"the node has ended before {what}"
            assert time.monotonic() < deadline, f"not within {WAIT_S} s: {what}"
            time.sleep(0.5)
        return value

    def kill(self):
        self._note_processes()
        self.process.kill()

    def signal_all(self, number):
        self._note_processes()
        for process in self._started:
            with suppress(psutil.Error):
                process.send_signal(number)

    def _note_processes(self):
        """A program's run outlives a killed node, and is no child of the next."""
        for process in filter(None, [self.process, *self._started]):
            with suppress(psutil.Error):
                self._started |= {process, *process.children(recursive=True)}
