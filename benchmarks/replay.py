"""Replays a repository's history through a node with `merge: auto`, and counts what lands.

Accepted commits stand for a perfect agent. Each becomes an item on the tree of its parent, and a
scripted model applies its patch. A request to merge is approved. The repository is only read.
The exit code is 1 if a merged tree differs from the original, or if nothing was merged.
"""

import argparse
import asyncio
import json
import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, Literal

import yaml

from benchmarks.task_company import Plan, finish_item, running
from crewlet import logs
from crewlet.agents.models.scripted import Step
from crewlet.company.projects.patterns import patterns_of
from crewlet.company.proposals import FOR_NEW
from crewlet.company.sections.workspace import WorkspaceSpec, is_test
from crewlet.errors import CrewletError
from crewlet.features.landing.checks.judging.protect import protected
from crewlet.testing.local_company import LocalCompany

MERGE_S: Final = 1800.0

_CODE: Final = re.compile(
    r"(?!docs?/|examples?/).*\.(py|[cm]?[jt]sx?|go|rs|[ch](pp)?|cc|java|kt|cs|rb|php|exs?|swift)"
)


@dataclass(frozen=True)
class Replayed:
    """`why` is the node's reason, and `output` is that of its check."""

    commit: str
    outcome: Literal["unattended", "asked", "failed"]
    is_same_tree: bool
    why: str
    output: str


def _run(folder: Path, *argv: str) -> str:
    env = os.environ | {"CREWLET_DATA": str(folder / "data"), "OPENAI_API_KEY": "scripted-model"}
    done = subprocess.run(argv, cwd=folder, env=env, input=b"", capture_output=True, check=False)
    if done.returncode:
        raise RuntimeError(f"`{shlex.join(argv)}` failed: {os.fsdecode(done.stderr).strip()}")
    return os.fsdecode(done.stdout).strip()


class History:
    """A copy of the repository in `folder/app`, whose `main` is the node's base."""

    def __init__(self, repository: Path, folder: Path) -> None:
        self._folder = folder
        self.patches = folder / "patches"
        self.patches.mkdir()
        _run(folder, "git", "clone", "--quiet", "--no-hardlinks", "--", str(repository), "app")
        self._git("checkout", "--quiet", "-B", "main")
        self._git("remote", "remove", "origin")

    def source_commits(self) -> Iterator[str]:
        """The first-parent commits that change code other than tests and tools, latest first."""
        for commit in self._git("rev-list", "--first-parent", "--min-parents=1", "main").split():
            paths = self._git("diff-tree", "-r", "-z", "--name-only", f"{commit}^", commit)
            if any(map(_is_source, paths.split("\0"))):
                yield commit

    def go_before(self, commit: str) -> None:
        """Commit the tree of its parent, as a person who has done the work in between."""
        self._git("read-tree", "-u", "--reset", f"{commit}^")
        self._git("commit", "--quiet", "--allow-empty", "--no-verify", "-m", "Catch up")

    def patch_of(self, commit: str) -> Path:
        patch = self.patches / commit
        self._git("diff-tree", "--binary", f"--output={patch}", f"{commit}^", commit)
        return patch

    def has_tree_of(self, commit: str) -> bool:
        return not self._git("diff-tree", "main", commit)

    def proposal(self) -> dict[str, Any]:
        """The keys of `workspace` that `crewlet init` proposes for the current tree."""
        answers = "--mission Replay --person Ada --repo ./app --handler agent --provider openai"
        _run(self._folder, sys.executable, "-m", "crewlet", "init", "-y", *answers.split())
        written = yaml.safe_load((self._folder / "company.yaml").read_text())["workspace"]
        keys = ("setup", "check", "tests", "network", "read")
        return {key: written[key] for key in keys if key in written}

    def _git(self, *args: str) -> str:
        person = ("-c", "user.name=Replay", "-c", "user.email=replay@example.org")
        return _run(self._folder / "app", "git", *person, "-c", "commit.gpgSign=false", *args)


def _is_source(path: str) -> bool:
    tests = (*FOR_NEW.tests, *patterns_of([path]))
    is_tool = bool(protected({path: "M"}, WorkspaceSpec(tests=tests)))
    return _CODE.fullmatch(path) is not None and not is_test(path, tests) and not is_tool


async def _replay(
    company: LocalCompany, plan: Plan, history: History, commit: str, key: str
) -> Replayed:
    history.go_before(commit)
    apply = shlex.join(["git", "apply", "--index", str(history.patch_of(commit))])
    await finish_item(company, plan, key, Step("workspace_run", {"command": apply}))
    first = last = await _verdict(company, key)
    if first["verdict"] == "merged":
        return Replayed(commit, "unattended", history.has_tree_of(commit), "", first["output"])
    for request in company.approvals:
        await company.approve(request)
        async with asyncio.timeout(MERGE_S):
            while (last := await _verdict(company, key)) == first:  # noqa: ASYNC110 - no event
                await asyncio.sleep(0.1)
    if last["verdict"] == "merged":
        why = first["doubt"] or first["text"]
        return Replayed(commit, "asked", history.has_tree_of(commit), why, first["output"])
    await company.ask("state.write", verb="work.set", args={"key": key, "state": "dropped"})
    return Replayed(commit, "failed", False, last["text"], last["output"])


async def _verdict(company: LocalCompany, key: str) -> dict[str, str]:
    branches = await company.ask("workspace.branches", key=key)
    if branches and branches[0]["check"]:
        return dict(branches[0]["check"])
    return {"verdict": "", "text": str(company.turns[-1].reason), "output": ""}


async def _replay_all(args: argparse.Namespace, folder: Path) -> list[Replayed]:
    history = History(args.repository.absolute(), folder)
    if not (commits := list(islice(history.source_commits(), args.commits))[::-1]):
        raise RuntimeError("no commit changes source code; is this a shallow clone?")
    history.go_before(commits[0])
    given = {key: getattr(args, key) for key in ("setup", "check", "tests", "network")}
    keys = history.proposal() | {key: value for key, value in given.items() if value is not None}
    keys = {key: value for key, value in keys.items() if value != ""}
    if "check" not in keys:
        raise RuntimeError("`crewlet init` proposes no check for the oldest commit; give --check")
    print(json.dumps(keys), file=sys.stderr)
    keys |= {"repo": "app", "base": "main", "check_retries": 0}
    keys["read"] = [*keys.get("read", ()), str(history.patches)]
    results = []
    async with running(folder, keys) as (company, plan):
        for number, commit in enumerate(commits, 1):
            results.append(one := await _replay(company, plan, history, commit, f"ENG-{number}"))
            line = f"{commit[:8]}  {one.outcome:10}  {one.why}".rstrip()
            print(json.dumps(asdict(one)) if args.json else line, flush=True)
    return results


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.replay", description=__doc__)
    parser.add_argument("repository", type=Path, help="the folder of a clone")
    parser.add_argument("--commits", type=int, default=25, help="how many that change source code")
    for key, count in (("setup", "?"), ("check", "?"), ("tests", "*"), ("network", "*")):
        parser.add_argument(f"--{key}", nargs=count, help=f"replaces the `{key}` of `crewlet init`")
    parser.add_argument("--json", action="store_true", help="one object a commit, with the output")
    return parser


def main(argv: Sequence[str] | None = None) -> int:
    parser = _parser()
    args = parser.parse_args(argv)
    if args.commits < 1:
        parser.error("--commits must be at least 1")
    logs.configure()
    with TemporaryDirectory(prefix="replay-") as folder:
        try:
            results = asyncio.run(_replay_all(args, Path(folder)))
        except (RuntimeError, CrewletError) as error:
            parser.exit(2, f"{error}\n")
    count = Counter(one.outcome for one in results)
    merged = count["unattended"] + count["asked"]
    same = sum(one.is_same_tree for one in results)
    print(
        f"{count['unattended']} landed unattended, {count['asked']} after a yes, and "
        f"{count['failed']} failed. {same} of {merged} merged trees equal the original.",
        file=sys.stderr,
    )
    return 0 if merged and same == merged else 1


if __name__ == "__main__":
    sys.exit(main())
