"""Generates the reference of commands, routes, keys and Python names: `make reference`."""

import inspect
import textwrap
from annotationlib import Format
from importlib import import_module
from pathlib import Path

import click

from crewlet import Client, Node, Turn
from crewlet.cli.app import app
from crewlet.turns.contract.artifact_client import ArtifactClient, DataClient
from crewlet.turns.contract.page_client import PageClient
from crewlet.turns.contract.work_client import WorkClient
from tests.cli.test_guide import commands
from tests.company import reference as company
from tests.docs.public import LISTED, public_names
from tests.storage.statelog.served import USING, on_fleet

FOLDER = Path(__file__).parents[2] / "docs" / "reference"
GENERATED = "`make reference` generates this page from the code."
SHARED_OPTIONS = ("output", "data", "on")
READ_PARAMETERS = ("read_level", "min_position", "max_lag_seconds", "max_lag_seq")
READ_OPTIONS = tuple(f"--{name.replace('_', '-')}" for name in READ_PARAMETERS)
READS = "[read options](state-logs.md#levels)"
METHODS = {
    "turn": Turn,
    "turn.work": WorkClient,
    "turn.pages": PageClient,
    "turn.artifacts": ArtifactClient,
    "turn.data": DataClient,
    "node": Node,
    "client": Client,
}


def first_paragraph(text):
    return " ".join(inspect.cleandoc(text or "").split("\n\n")[0].split())


def paragraphs(usage, text):
    """Yield the help as one paragraph that names its command, and then its tables."""
    parts = inspect.cleandoc(text).split("\n\n")
    # click keeps the lines of a paragraph that begins with a backspace.
    tables = [one for one in parts if one.startswith("\b\n")]
    prose = " ".join(one for one in parts if one not in tables)
    yield f"`{usage}`: {' '.join(prose.split())}\n"
    yield from (textwrap.indent(one[2:], "    ") + "\n" for one in tables)


def table(head, rows):
    def line(cells):
        return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"

    return [line(head), "|" + "---|" * len(head), *map(line, rows), ""]


def commands_page():
    lines = [
        "# Command reference\n",
        f"{GENERATED} [The command line](command-line.md) has the output",
        "formats, the exit codes, and the shared options `-o`, `--data` and `--on`.\n",
        f"The {READS} of a command say how fresh its answer must be. They are",
        f"{', '.join(f'`{name}`' for name in READ_OPTIONS)}.",
        "`--op-id` [repeats a write](state-logs.md#writes) whose outcome was unknown.\n",
    ]
    for name, command in sorted(commands(app)):
        context = click.Context(command)
        usage = " ".join(["crewlet", name, *command.collect_usage_pieces(context)[1:]])
        names = {one for option in command.params for one in option.opts}
        usage += " [READ OPTIONS]" * (set(READ_OPTIONS) <= names)
        usage += " [--op-id ID]" * ("--op-id" in names)
        shown = {*(f"--{one}" for one in SHARED_OPTIONS), "--op-id"}
        shown |= set(READ_OPTIONS) if set(READ_OPTIONS) <= names else set()
        lines += [f"## {name}\n", *paragraphs(usage, command.help)]
        options = [
            (f"`{record[0]}`", first_paragraph(record[1]))
            for option in command.params
            if not shown & set(option.opts)
            and isinstance(option, click.Option)
            and (record := option.get_help_record(context))
        ]
        lines += table(("Option", "Meaning"), options) if options else []
    return lines


def query(names):
    if set(READ_PARAMETERS) <= set(names):
        return ", ".join([*(f"`{one}`" for one in names if one not in READ_PARAMETERS), READS])
    return ", ".join(f"`{one}`" for one in names)


def routes_page():
    paths = {}

    async def read(fleet):
        node = await fleet.start(
            company=f"{USING}artifacts: true\niam: true\nskill_space: skills\n"
        )
        paths.update((await node.http.get("/openapi.json")).json()["paths"])

    on_fleet(read)
    rows = [
        (
            f"`{method.upper()} {path}`",
            one.get("description", "").removeprefix("Needs the role ").rstrip("."),
            one["summary"],
            query([it["name"] for it in one.get("parameters", ()) if it["in"] == "query"]),
        )
        for path, methods in sorted(paths.items())
        for method, one in methods.items()
    ]
    return [
        "# Route reference\n",
        f"{GENERATED} [HTTP API](../guide/api.md) explains tokens and",
        "errors. A node's `/openapi.json` has the types of all parameters, bodies and answers.\n",
        *table(("Route", "Role", "What it does", "Query"), rows),
    ]


def summary(thing):
    """Only its own docstring: what Python adds or inherits differs between versions."""
    if isinstance(thing, property):
        return first_paragraph(thing.__doc__)
    if not (inspect.isfunction(thing) or inspect.isclass(thing)):
        return ""
    text = (vars(thing).get("__doc__") if inspect.isclass(thing) else thing.__doc__) or ""
    is_ours = thing.__module__.startswith(("crewlet", "actors"))
    return first_paragraph(text) if is_ours and not text.startswith(f"{thing.__name__}(") else ""


def call(function):
    """Return the parameters after `self`, without types. A default that is no literal is `...`."""

    def plain(parameter):
        default = parameter.default
        if default is not parameter.empty and not isinstance(default, str | int | float | None):
            default = ...
        return parameter.replace(annotation=parameter.empty, default=default)

    signature = inspect.signature(function, annotation_format=Format.STRING)
    parameters = list(signature.parameters.values())[1:]
    return str(inspect.Signature(map(plain, parameters))).replace("Ellipsis", "...")


def is_public(name, member):
    """A name in the docs must keep working, so the node's own members stay out."""
    if name == "node":
        if hasattr(Client, member):
            return False
        guides = (page.read_text() for page in (FOLDER.parent / "guide").glob("*.md"))
        return member in ("start", "stop", "url", "company") or any(
            f"node.{member}" in text for text in guides
        )
    is_blocking = name == "turn" and member.endswith("_blocking")
    return not is_blocking and (name, member) not in (("turn", "at"), ("turn", "desk"))


def notes():
    """Return a line for each kind of member that would only repeat another row."""
    blocking = [one for one in dir(Turn) if one[0] != "_" and hasattr(Turn, f"{one}_blocking")]
    calls = [one for one in dir(Client) if not one.startswith("_") and hasattr(Node, one)]
    return {
        "turn": "A handler that runs in a thread adds `_blocking` to these members of `turn`, and "
        f"does not await them: {', '.join(f'`{one}`' for one in blocking)}.\n",
        "node": "A `Node` also has these calls of the [client](#client), as `AsyncClient` has "
        f"them: {', '.join(f'`{one}`' for one in calls)}.\n",
    }


def members(name, kind):
    for member in sorted(one for one in dir(kind) if not one.startswith("_")):
        thing = inspect.getattr_static(kind, member)
        if not is_public(name, member):
            continue
        if isinstance(thing, property):
            yield f"`{name}.{member}`", summary(thing)
        elif inspect.isfunction(thing):
            waits = "await " * inspect.iscoroutinefunction(thing)
            yield f"`{waits}{name}.{member}{call(thing)}`", summary(thing)


def python_page():
    lines = [
        "# Python reference\n",
        f"{GENERATED} [The turn](turn.md) has the",
        "fields of a turn, and [Python names](names.md) what stays stable. Await each call of",
        "`turn.work`, `turn.pages`, `turn.artifacts` and `turn.data`.\n",
        "This page has what handlers, hosts and tests need. The public modules have further names,",
        "for brokers, actors and simulations: `help()` describes them, and they stay stable too.\n",
    ]
    for name, kind in METHODS.items():
        lines += [f"## {name}\n", *table(("Member", "Description"), members(name, kind))]
        lines += [notes()[name]] if name in notes() else []
    for name, listed in LISTED.items():
        module = import_module(name)
        names = listed.split() or public_names(name)
        about = {f"`{one}`": summary(getattr(module, one)) for one in sorted(names)}
        rows = [row for row in about.items() if row[1]]
        others = ", ".join(one for one in about if not about[one])
        lines += [f"## {name}\n", *(table(("Name", "Description"), rows) if rows else ())]
        lines += [f"{'Also: ' if rows else ''}{others}.\n"] if others else []
    return lines


PAGES = {"commands.md": commands_page, "routes.md": routes_page, "python.md": python_page}


def text_of(page):
    return "\n".join(PAGES[page]()).rstrip() + "\n"


if __name__ == "__main__":
    for page in PAGES:
        (FOLDER / page).write_text(text_of(page), encoding="utf-8")
    company.PAGE.write_text(company.with_tables(company.PAGE.read_text("utf-8")), "utf-8")
