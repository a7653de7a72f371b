"""The company of agents that `crewlet init` writes: a person, a lead and a worker."""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct

from crewlet.company.hosts import REGISTRIES, is_local
from crewlet.company.model_names import CURRENT, is_paid
from crewlet.company.sections.confinement import ALL_REFS, OWN_BRANCHES
from crewlet.company.sections.program import takes_usual_key
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.company.starter import handles_for, scalar

BUDGET: Final = "5 USD"
LABEL: Final = "crewlet"
NOTIFY_URL: Final = "NOTIFY_URL"
NOTIFY_LINE: Final = f'notify: {{url: "${{{NOTIFY_URL}}}", report: "0 7 * * *"}}'
LOCAL: Final = {
    "price": "{input: 0, output: 0}  # set it if this server passes requests to a paid model",
    "request_timeout_s": "900        # a CPU takes minutes to read a prompt",
}
"""Further keys for a model with open weights on a local server without an API key, as YAML."""


class Template(Struct, frozen=True):
    """The texts for one kind of company. `worker` and `goal` are the worker's name and goal."""

    project: str
    mission: str
    worker: str
    goal: str
    first_task: str


TEMPLATES: Final = {
    "software": Template(
        "ENG",
        "Build small software that works",
        "Dev",
        "Make each change with a test and push it",
        "Add a README",
    ),
    "support": Template(
        "SUP",
        "Answer each customer within a day",
        "Support",
        "Draft answers from our pages, and ask a person when they do not say",
        "Draft our refund policy as a page",
    ),
    "research": Template(
        "RES",
        "Answer open questions, with sources",
        "Researcher",
        "Write each finding as a page, and say what is uncertain",
        "List what we need to know about our market",
    ),
}


class Team(Struct, frozen=True, kw_only=True):
    """The user's choices, from which `text` makes the company file.

    `handler` is `agent` or the name of a program. `key` is the environment variable that holds the
    API key of the model.
    """

    name: str
    template: Template
    mission: str
    person: str
    workers: tuple[str, ...]
    handler: str
    provider: str
    model: str = ""
    base_url: str = ""
    key: str = ""
    repo: str = ""
    token: str = ""
    """The variable of the repository's token."""
    setup: str = ""
    login: str = ""
    """The person's handle, if it does not come from their name."""
    timezone: str = ""
    notifies: bool = False
    check: str = ""
    base: str = ""
    tests: tuple[str, ...] = ()
    hosts: tuple[str, ...] = ()
    """The entries of `network` beside `registries`."""
    forge: str = ""
    account: str = ""
    """The person's login on the forge."""
    email: str = ""
    """That account's no-reply address. Some CI refuses a commit of an unknown author."""

    @property
    def network(self) -> str:
        return _list([REGISTRIES, *self.hosts])

    @property
    def workspace(self) -> WorkspaceSpec:
        """The keys of the file's `workspace` that bear on its sandbox."""
        network = (REGISTRIES, *self.hosts) if self.repo and self.hosts else None
        return WorkspaceSpec(repo=self.repo, network=network, push=(OWN_BRANCHES,))

    def text(self) -> str:
        """Return the company file.

        It is built by hand, because a YAML library writes no comments.
        """
        lines = [
            f"name: {scalar(self.name)}",
            f"mission: {scalar(self.mission)}",
            f"project: {self.template.project}                  # the tracker",
            "space: docs                   # the pages",
            "artifacts: true               # attachments on items",
            "artifact_tools: none          # `all` lets agents publish files",
            f"budget: {{day: {BUDGET}}}          # for all agents together",
            "iam: true                     # people act under their own names",
            f"{'first_admin: ' + scalar(self._handles()[-1]):<29} # may add other people",
            "learning: {}                  # agents can recall their earlier turns",
            *self._notices(),
            *self._handler(),
            *(self._workspace() if self.repo else []),
            *self._routes(),
            "roles:",
            *self._roles(),
        ]
        return "".join(f"{line}\n" for line in lines)

    def proposed(self) -> dict[str, str]:
        """The keys of `workspace` that follow from the repository, as the file has them."""
        texts = {"base": self.base, "setup": self.setup, "check": self.check}
        keys = {name: scalar(text) for name, text in texts.items() if text}
        if self.check and self.tests:
            keys["tests"] = _list(self.tests)
        if self.check:
            keys["merge"] = "ask"
        if self.forge:
            keys["forge"] = self.forge
        return keys

    def _routes(self) -> Iterator[str]:
        if self.forge:
            route = {"event": f"{self.forge}/issues.labeled", "where": _table({"label": LABEL})}
            yield "routes:                       # an issue with this label becomes an item"
            yield f"  - {_table(route | {'to': _inline(self._handles()[0])})}"

    def _notices(self) -> Iterator[str]:
        if self.timezone:
            yield f"scheduling: {_table({'timezone': _inline(self.timezone)})}"
        if self.notifies:
            yield f"{NOTIFY_LINE}  # each day at 7:00"

    def _handler(self) -> Iterator[str]:
        url = {"base_url": _inline(self.base_url)} if self.base_url else {}
        if self.handler == "agent":
            named = self.model or CURRENT[self.provider]
            model = {self.provider: _inline(named)}
            key = {"key": f'"${{{self.key}}}"'} if self.key else {}
            yield "models:"
            if self.key or not is_local(self.base_url) or is_paid(named):
                yield f"  main: {_table(model | url | key)}"
            else:
                yield "  main:"
                yield from (f"    {name}: {value}" for name, value in (model | url | LOCAL).items())
            yield "handler: {agent: {models: [main]}}"
        else:
            model = {"model": _inline(self.model)} if self.model else {}
            key = {}
            if self.key and not takes_usual_key(self.base_url):
                is_api_key = self.key.endswith("_API_KEY")  # or else a subscription's token
                key = {"key": f'"${{{self.key}}}"'} if is_api_key else {"pass_env": f"[{self.key}]"}
            yield f"handler: {_table({'program': self.handler} | model | url | key)}"

    def _handles(self) -> list[str]:
        """Return the handles of the workers, then the lead's, and then the person's."""
        # The person comes last, so that an agent's handle never depends on who runs `init`.
        return handles_for([*self.workers, "Lead", self.login or self.person])

    def _roles(self) -> Iterator[str]:
        *workers, lead, person = self._handles()
        human = {"kind": "human", "manages": f"[{_inline(lead)}]"}
        if self.forge and self.account:
            human["contact"] = _table({f"{self.forge}_login": _inline(self.account)})
        yield f"  - {_table(_named(self.person, person) | human)}"
        manages = _list(workers)
        leads = {"goal": "Split work into items and assign them", "manages": manages}
        leads |= {"workspace": "{repo: none}"} if self.repo else {}
        yield from _block(_named("Lead", lead) | leads)
        for name, handle in zip(self.workers, workers, strict=True):
            keys = _named(name, handle)
            keys |= {"goal": scalar(self.template.goal)} if name == self.template.worker else {}
            keys |= {"email": scalar(self.email)} if self.forge and self.email else {}
            keys["max_concurrent"] = "2         # an item and a chat at once"
            yield from _block(keys)

    def _workspace(self) -> Iterator[str]:
        keys = {
            "repo": _inline(self.repo),
        }
        keys |= {"network": self.network} if self.hosts else {}
        keys |= {"token": f'"${{{self.token}}}"'} if self.token else {}
        spec = WorkspaceSpec(repo=self.repo)
        if self.handler != "agent" and not (spec.is_http or spec.is_local):
            keys["push"] = f'["{ALL_REFS}"]'  # the gateway cannot limit a push over SSH
        keys |= self.proposed()
        yield "workspace:                    # agents work in a closed sandbox"
        yield from (f"  {key}: {value}" for key, value in keys.items())


def _named(name: str, handle: str) -> dict[str, str]:
    """Return a role's `name` key, and a `handle` key unless the handle follows from the name."""
    is_derived = name.isascii() and name.lower() == handle
    return {"name": _inline(name)} | ({} if is_derived else {"handle": _inline(handle)})


def _inline(text: str) -> str:
    """Return a text as a YAML value for use inside `{ }` or `[ ]`, where a colon needs quotes."""
    if re.fullmatch(r"[\w./][\w./-]*", text) and text.startswith((".", "/")):
        return text
    return f'"{text}"' if ":" in text and scalar(text) == text else scalar(text)


def _block(keys: dict[str, str]) -> Iterator[str]:
    """Yield the lines of one entry of `roles`, with a key on each line."""
    for number, (key, value) in enumerate(keys.items()):
        yield f"  {' ' if number else '-'} {key}: {value}"


def _list(texts: Iterable[str]) -> str:
    return f"[{', '.join(map(_inline, texts))}]"


def _table(keys: dict[str, str]) -> str:
    """Return `{key: value, ...}`. The values must already be YAML."""
    return f"{{{', '.join(f'{key}: {value}' for key, value in keys.items())}}}"
