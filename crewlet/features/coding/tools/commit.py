"""Commits all changes of a checkout, in the sandbox, and names what the commit leaves out."""

import os
import re
import shlex
from collections.abc import Sequence
from itertools import combinations
from typing import Final

from crewlet.agents.processes.run import ProcessResult
from crewlet.agents.workspaces.pointers import BY_PUSH, Pointer
from crewlet.features.coding.tools.files import Refusal
from crewlet.features.coding.tools.shell import Shell, output_of
from crewlet.turns.contract.branch import listed, shown

COMMIT_TIMEOUT_S: Final = 300.0

# Prints a line `KIND NAME` for each thing that could spoil the commit, such as `conflict a.py`.
# One script finds all kinds, because each start of the sandbox costs time. $1 is the base.
# `nested` is a folder with its own .git, and `removed` one that a former submodule has left behind.
# 160000 is git's file mode for a submodule.
_OBSTACLES: Final = """
git ls-files --unmerged | cut -f2 | sed 's/^/conflict /'
for step in merge apply; do [ -d .git/rebase-$step ] && echo "rebase $step"; done
git ls-files --others --exclude-standard | sed -n 's,/$,,p' | while IFS= read -r name; do
  grep -qs '^gitdir: .*[.]git/modules/' "./$name/.git" && kind=removed || kind=nested
  printf '%s %s\\n' $kind "$name"
done
git diff --cached --raw --no-renames --diff-filter=A --merge-base "$1" -- 2>/dev/null |
  grep '^:000000 160000' | cut -f2 | sed 's/^/nested /'
git config --file .gitmodules --get-regexp '[.]path$' | sed 's/^.*[.]path /submodule /'
hooks=$(git rev-parse --git-path hooks)
for name in pre-commit prepare-commit-msg commit-msg pre-push; do
  [ -x "$hooks/$name" ] && ! grep -q 'git lfs' "$hooks/$name" && echo "hook $name"
done
git ls-files --others --ignored --directory --no-empty-directory --exclude-standard |
  grep -v __pycache__ | sed 's/^/ignored /'
"""
_COMMIT: Final = f"""
git diff --cached --quiet && [ ! -e .git/MERGE_HEAD ] && exit 0
[ -n "$1" ] || exit 3
export GIT_REFLOG_ACTION={BY_PUSH}
git commit --quiet --message "$1" || exit 1
"""
_NO_MESSAGE: Final = 3
"""The exit code of `_COMMIT` if there are changes, but no message."""

# Makes git run all hooks but those named in $2, through a folder of small wrapper scripts. Links
# would not do, because a hook finds its files by its own path.
_OTHER_HOOKS: Final = """
export CREWLET_HOOKS="$(git rev-parse --git-path hooks)"
others=$PWD/.git/crewlet-hooks
rm -rf "$others" && mkdir "$others" || exit 1
for hook in "$CREWLET_HOOKS"/*; do
  name=${hook##*/}
  case " $2 " in *" $name "*) continue;; esac
  [ -x "$hook" ] || continue
  printf '#!/bin/sh\\nexec "$CREWLET_HOOKS/${0##*/}" "$@"\\n' > "$others/$name" &&
    chmod +x "$others/$name" || exit 1
done
git() { command git -c core.hooksPath="$others" "$@"; }
"""

_TOOL_MISSING: Final = re.compile(
    r"""(?mx) ^(
        \S+:\ (line\ )?\d+:\ (exec:\ )?(/\S+|[^/\s]+):\ ((command\ )?not\ found|No\ such\ file.*)
        | (\S*env:|\w+:\ cannot\ (exec|run))\ .*:\ No\ such\ file.*  # its interpreter
        | .*/crewlet-hooks/.*(not\ found|No\ such\ file.*)  # the same
        | \S*python[\d.]*:\ No\ module\ named\ .*
        | `pre-commit`\ not\ found.*
    ) (\n(husky\ -|crewlet:)\ .*)* \s*\Z"""
)
"""The end of the error output of a hook that could not start its tool, and so judged nothing."""


def staging(kept: Sequence[Pointer]) -> str:
    """Return a script that stages all changes, and leaves the submodule pointers `kept` alone."""
    resets = (
        ("git", "update-index", "--cacheinfo", "160000", one.commit, one.name) for one in kept
    )
    return "".join(f"\n{step} || exit 1" for step in ("git add --all", *map(shlex.join, resets)))


async def commit_all(
    shell: Shell,
    base: str,
    message: str,
    *,
    hooks: bool,
    may_skip: bool = False,
    kept: Sequence[Pointer] = (),
) -> list[str]:
    """Stage and commit all changes. Return notes for the model on what was left out.

    With `hooks`, the repository's commit hooks run. With `may_skip`, a hook whose tool is missing
    in the sandbox is left out. `kept` is as for `staging`. Raises Refusal.
    """
    script = _git_with("core.quotePath=false") + _OBSTACLES
    probe = await shell.run(script, f"origin/{base}", timeout_s=COMMIT_TIMEOUT_S, by="node")
    obstacles = os.fsdecode(probe.stdout)

    def found(kind: str) -> list[str]:
        return sorted({shown(name) for name in re.findall(f"(?m)^{kind} (.*)$", obstacles)})

    if conflicts := found("conflict"):
        raise Refusal(f"A merge has conflicts in {listed(conflicts)}. Resolve and `git add` them.")
    if found("rebase"):
        raise Refusal("A rebase is not finished. Run `git rebase --continue`, or `--abort`.")
    if nested := sorted(set(found("nested")) - set(found("submodule"))):
        raise Refusal(
            f"Not pushed: git would leave out the files in {listed(nested)}, because of a .git "
            "there. Run `rm -rf FOLDER/.git; git rm -f --cached FOLDER`, and push again."
        )
    if removed := sorted(set(found("removed")) - set(found("submodule"))):
        raise Refusal(
            f"Not pushed: git has left {listed(removed)} behind, which is no longer a submodule. "
            "Delete that folder, and push again. To commit its files, delete only its .git."
        )
    commit = staging(kept) + _COMMIT
    script = commit if hooks else _git_with("core.hooksPath=/dev/null") + commit
    result = await shell.run(
        script, message.strip(), timeout_s=COMMIT_TIMEOUT_S, by="agent" if hooks else "node"
    )
    commit_hooks = [name for name in found("hook") if name != "pre-push"]
    left_out: Sequence[str] = () if hooks else commit_hooks
    notes = []
    if hooks and (missing := _missing_tool(result)):
        lacks = f"A hook needs a tool that the sandbox lacks: {shown(missing)}"
        if not may_skip:
            raise Refusal(f"Not pushed. {lacks}\nInstall it, or ask for it in `workspace.setup`.")
        notes.append(lacks)
        retried = await _commit_skipping_hooks(shell, commit, message, commit_hooks)
        result, left_out = retried or (result, ())
    if result.code == _NO_MESSAGE:
        raise Refusal("There are changes, so `message` is needed for their commit.")
    if result.code != 0:
        why = output_of(result) or "no output"
        raise Refusal(f"Not pushed: git or a hook refused the commit. Correct this first:\n{why}")
    if skipped := [name for name in found("hook") if name in ("pre-push", *left_out)]:
        notes.append(f"These hooks of the repository did not run: {listed(skipped)}.")
    if ignored := found("ignored"):
        notes.append(f"Ignored by git, and left out: {listed(ignored)}.")
    if kept:
        notes.append(
            "These submodules still have the files of their earlier commit here, which was not "
            f"committed: {listed([shown(one.name) for one in kept])}. Do not `git add` them, "
            "unless you mean to go back to that commit."
        )
    return notes


async def _commit_skipping_hooks(
    shell: Shell, commit: str, message: str, hooks: Sequence[str]
) -> tuple[ProcessResult, Sequence[str]] | None:
    """Commit while leaving out as few hooks as possible. Return the result and those hooks.

    Git does not say which hook lacks its tool, so all combinations are tried, the smallest first.
    Return None if none helps.
    """
    for count in range(1, len(hooks) + 1):
        for names in combinations(hooks, count):
            arguments = (message.strip(), " ".join(names))
            result = await shell.run(_OTHER_HOOKS + commit, *arguments, timeout_s=COMMIT_TIMEOUT_S)
            if not _missing_tool(result):
                return result, names
    return None


def _missing_tool(result: ProcessResult) -> str:
    """Return the error of a hook that could not start its tool, or ''."""
    found = _TOOL_MISSING.search(output_of(result)) if result.code == 1 else None
    return found[1] if found else ""


def _git_with(setting: str) -> str:
    return f'git() {{ command git -c {setting} "$@"; }}'
