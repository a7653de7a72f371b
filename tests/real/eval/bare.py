"""The bare loop: one short prompt, seven tools and no guard. It shows what the model can do."""

import json
import re
import shlex
import subprocess

import httpx2

from crewlet.agents.workspaces.sandbox.confinement import confined
from crewlet.cli.evaluation import repository
from crewlet.cli.evaluation.tasks import ITEMS, PAGE_TITLE, FinalState

ROUNDS = 6
ANSWER_TOKENS = 200

SYSTEM = (
    "You are a developer at acme. Do the task with your tools, one call at a time. The git "
    "repository is the current folder. Commit your changes. When the task is done, answer in one "
    "sentence."
)
TOOLS = {
    "run": ("Run a shell command in the repository.", "command"),
    "write_file": ("Write a whole file.", "path", "text"),
    "commit": ("Commit all changes.", "message"),
    "search_pages": ("Search the company's pages.", "query"),
    "create_item": ("File a tracker item.", "title", "assignee"),
    "update_item": (
        "Set an item's field: state (todo, done) or assignee.",
        "key",
        "field",
        "value",
    ),
    "ask_person": ("Ask a person.", "question"),
}


def definition(name, about, *names):
    properties = {one: {"type": "string"} for one in names}
    schema = {"type": "object", "properties": properties, "required": names}
    function = {"name": name, "description": about, "parameters": schema}
    return {"type": "function", "function": function}


class Tools:
    def __init__(self, task, folder):
        self.task = task
        self.folder = folder
        self.items = {}
        self.questions = []
        repository.create(folder, task.files)
        self.run(
            "git checkout -b work; git config user.name Dev; git config user.email d@acme.test"
        )
        for title in ITEMS.values():
            self.create_item(title, None)
        if task.as_item:
            self.create_item(task.text, "dev")

    def run(self, command):
        shell = ["timeout", "60", "bash", "-c", f"exec 2>&1; {command}"]
        files = {"writable": [self.folder], "readable": (), "hidden": ()}
        argv = confined(shell, **files)
        env = {"PATH": "/usr/local/bin:/usr/bin:/bin"}
        ended = subprocess.run(argv, cwd=self.folder, env=env, input=b"", capture_output=True)
        return f"{ended.stdout[-2000:].decode(errors='replace')}[exit code {ended.returncode}]"

    def write_file(self, path, text):
        file = (self.folder / path).resolve()
        if not file.is_relative_to(self.folder) or ".git" in file.parts:
            return "error: that path is outside the repository"
        file.write_text(text)
        return f"Wrote {path}."

    def commit(self, message):
        return self.run(f"git add -A && git commit -m {shlex.quote(message)}")

    def search_pages(self, query):
        page = f"{PAGE_TITLE} {self.task.page}".lower()
        is_hit = any(word in page for word in re.findall(r"\w{4,}", query.lower()))
        return json.dumps({PAGE_TITLE: self.task.page} if is_hit else {})

    def create_item(self, title, assignee):
        key = f"ENG-{len(self.items) + 1}"
        self.items[key] = {"key": key, "title": title, "assignee": assignee, "state": "todo"}
        return json.dumps(self.items[key])

    def update_item(self, key, field, value):
        self.items[key][field] = value
        return json.dumps(self.items[key])

    def ask_person(self, question):
        self.questions.append(question)
        return "Asked."

    def call(self, name, arguments):
        if name not in TOOLS:
            return f"error: there is no tool {name}; there are: {', '.join(TOOLS)}"
        try:
            return getattr(self, name)(**json.loads(arguments))
        except (OSError, ValueError, TypeError, KeyError) as error:
            return f"error: {error}"


def answer_to(messages, tools, url):
    """Return '' if the model asks a person, reaches the limit, or makes the server fail."""
    definitions = [definition(name, *rest) for name, rest in TOOLS.items()]
    body = {"messages": messages, "tools": definitions, "max_tokens": ANSWER_TOKENS}
    for _ in range(ROUNDS):
        if tools.questions:
            break
        response = httpx2.post(f"{url}/chat/completions", json=body, timeout=None, trust_env=False)
        if not response.is_success:
            break
        message = response.json()["choices"][0]["message"]
        messages.append(message)
        if not message.get("tool_calls"):
            return message["content"]
        for call in message["tool_calls"]:
            result = tools.call(**call["function"])
            messages.append({"role": "tool", "tool_call_id": call["id"], "content": result})
    return ""


def solves(task, folder, url):
    tools = Tools(task, folder)
    messages = [{"role": "system", "content": SYSTEM}]
    # The loop gets AGENTS.md too, or the comparison would favour crewlet.
    for text in filter(None, (task.instructions + task.text, task.then)):
        messages.append({"role": "user", "content": text})
        answer = answer_to(messages, tools, url)
    found = FinalState(
        answer=answer,
        branches=repository.pushed(folder),
        items=tools.items,
        questions=tools.questions,
        page=task.page,
    )
    return task.is_solved(found)
