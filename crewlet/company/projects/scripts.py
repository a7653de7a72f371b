"""Reads Makefiles, the scripts of `package.json` and shell scripts, to see what a command runs.

For example, `make test` may call `npm test`, whose script is `playwright test`: so the command
needs a browser. Nothing is executed. This is a guess from the words, good enough for a proposal
that a person reads.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Final

from crewlet.company.projects.folder import Folder

MAKEFILES: Final = ("GNUmakefile", "makefile", "Makefile")
MAX_LINES: Final = 500
"""About how many lines are followed from one command."""

_LINE_CHARS: Final = 4000
_ASSIGNMENT: Final = re.compile(r"(?m)^(?:export +)?(\w+)[ \t]*[:?+]*=(.*)")
"""`NAME = value` in a Makefile, also with `:=`, `?=` or `+=`. Groups: name, value."""
_VARIABLE: Final = re.compile(r"\$[({](\w+)[)}]")
_RULE: Final = re.compile(r"([^\t:=][^:=]*)::?(?![:=])([^;]*);?(.*)")
"""`targets: prerequisites; command` in a Makefile, with a group for each of the three."""
_RUNS_NOTHING: Final = re.compile(r"\b(echo|printf|rm|(pip3?|npm|go) +install) [^;&|]*")
"""A command that only mentions programs: `pip install tox` does not run tox."""
_SCRIPT_RUNNERS: Final = frozenset(
    ["npm", "pnpm", "yarn", "bun", "run-s", "run-p", "npm-run-all", "turbo", "lerna", "nx"]
)
_IN_MEMBERS: Final = frozenset(
    ["-r", "--recursive", "--filter", "--workspaces", "turbo", "lerna", "nx"]
)
"""Words with which a script runner runs a script in the member packages of a monorepo."""


def make_rules(folder: Folder) -> dict[str, list[str]]:
    """Return the commands of each target. Its prerequisites count as a call of `make`."""
    text = folder.text(*folder.find(*MAKEFILES)[:1])
    included = folder.text(*re.findall(r"(?m)^-?include +(\S+)", text)[:10])
    text = re.sub(r"#.*", "", f"{text}\n{included}".replace("\\\n", " "))
    values = dict(_ASSIGNMENT.findall(text)) | {"MAKE": "make"}

    def expand(line: str) -> str:
        return _VARIABLE.sub(lambda name: values.get(name[1], "")[:_LINE_CHARS], line[:_LINE_CHARS])

    rules: defaultdict[str, list[str]] = defaultdict(list)
    targets: list[str] = []
    for line in text.split("\n"):
        commands = [line.lstrip("\t@-+")] if line.startswith("\t") else []
        if rule := _RULE.match(line):
            targets = expand(rule[1]).split()
            commands = [f"make {rule[2]}", rule[3]]
        for target in targets:
            rules[target] += (expand(expand(command)) for command in commands)
    return dict(rules)


def package_scripts(folder: Folder) -> dict[str, str]:
    """Return the scripts of the folder's `package.json`, by name."""
    scripts = folder.table("package.json", "scripts").items()
    # `npm init` writes this placeholder.
    return {name: str(one) for name, one in scripts if one and "no test specified" not in str(one)}


def lines_run(command: str, start: Folder, folders: Sequence[Folder]) -> list[tuple[Folder, str]]:
    """Return `command` and every line that it calls, directly or not, each with its folder.

    The command is typed in `start`. `folders` are those of the repository's projects: a line may
    run in one of them instead, as `make -C web test` does.
    """
    pending = [(start, command)]
    lines: list[tuple[Folder, str]] = []
    while pending and len(lines) < MAX_LINES:
        outer, line = pending.pop()
        words = re.findall(r"[\w./:*@-]+", line[:_LINE_CHARS])
        for folder in _folders_of(words, outer, folders):
            if (folder, line) not in lines:
                lines.append((folder, line))
                pending += ((folder, _RUNS_NOTHING.sub("", one)) for one in _called(words, folder))
    return lines


def _folders_of(words: Sequence[str], folder: Folder, folders: Sequence[Folder]) -> list[Folder]:
    """Return the folders in which a line with these words runs, when it is typed in `folder`.

    These are the project folders below that the line names. If it names none, a line such as `pnpm
    -r test` runs in all of them, and any other line in `folder`.
    """
    below = list(filter(folder.contains, folders))
    paths = set(map(folder.locate, words))
    if named := [one for one in below if one.path in paths]:
        return named
    is_for_all = _SCRIPT_RUNNERS.intersection(words) and _IN_MEMBERS.intersection(words)
    return below if below and is_for_all else [folder]


def _called(words: Sequence[str], folder: Folder) -> Iterator[str]:
    """Yield the lines of the make targets, package scripts and shell scripts that `words` name."""
    if "make" in words:
        rules = make_rules(folder)
        for word in words:
            yield from rules.get(word, ())
    if _SCRIPT_RUNNERS.intersection(words):
        for name, script in package_scripts(folder).items():
            # `npm test` also runs the scripts `pretest` and `posttest`.
            if any(fnmatchcase(re.sub(r"^(pre|post)(?=test)", "", name), word) for word in words):
                yield script
    for word in words:
        text = folder.text(word)
        if word.endswith(".sh") or re.match(r"#!.*sh\b", text):
            yield from re.sub(r"#.*", "", text).split("\n")
