"""Carries out a model's tool calls in its checkout, one at a time: read, edit, run and push."""

import asyncio
from collections.abc import Mapping
from typing import Any, Final

import msgspec
from msgspec import structs

from crewlet.agents.calls.long_results import name_of
from crewlet.agents.calls.masks import lines_with_mask
from crewlet.agents.services import agents_of
from crewlet.agents.workspaces.branches.push_rule import allows_push
from crewlet.agents.workspaces.checkout import Behind
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.service import Workspaces
from crewlet.agents.workspaces.tree import Damaged
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import SeatBlocked
from crewlet.features.coding.tools import files, offer
from crewlet.features.coding.tools.commit import commit_all
from crewlet.features.coding.tools.files import Refusal
from crewlet.features.coding.tools.kept_pointers import kept_pointers
from crewlet.features.coding.tools.lazy_setup import LazySetup
from crewlet.features.coding.tools.preview import changes_ci, preview_of
from crewlet.features.coding.tools.search import FileSearch
from crewlet.features.coding.tools.shell import COMMAND_BYTES, Shell, all_output, without_middle
from crewlet.turns.contract.branch import listed, shown
from crewlet.turns.contract.tool import ToolResult
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.contract.workspace import Workspace
from crewlet.turns.runs.publication import Publication

PUSHED_FILES: Final = 40
TIMED_OUT: Final = 124
"""The exit code of `timeout`."""

_REFUSALS: Final = (Refusal, ValueError, GitFailed, Damaged, SeatBlocked)


class Workbench:
    """The coding tools of one turn.

    It makes one call at a time, so that no command can change a path after it was checked.
    """

    def __init__(
        self,
        workspaces: Workspaces,
        workspace: Workspace,
        shell: Shell,
        turn: Turn,
        setup: LazySetup | None = None,
    ) -> None:
        self._setup = setup
        self._turn = turn
        self._workspaces = workspaces
        self._workspace = workspace
        self._root = workspace.path
        self._shell = shell
        self._busy = asyncio.Lock()
        self._shown_tree = ""
        """The git tree that a person was shown for the current push, or '' without an approval."""
        self._masked_lines: set[str] = set()
        """Lines that the model has seen with a hidden secret, and must not write to a file."""

    async def prepare(self, turn: Turn, name: str, spec: WorkspaceSpec) -> None:
        """Run the workspace's `setup` if this call needs it. Call this before each writing call.

        Raises SeatBlocked, and the errors of `Checkout`.
        """
        if self._setup is not None:
            async with self._busy:
                await self._setup.before(turn, name, spec)

    async def call(
        self, name: str, arguments: Mapping[str, Any], spec: WorkspaceSpec
    ) -> ToolResult:
        """Carry out the tool call `name` with the arguments `arguments`.

        An error is a failed result.
        """
        try:
            async with self._busy:
                result = await self._call(name, arguments, spec)
        except msgspec.ValidationError as error:
            takes = ", ".join(f"`{one}`" for one in offer.TOOLS[name].parameters["properties"])
            result = ToolResult(f"{error}. {name} takes {takes}.", failed=True)
        except OSError as error:
            text = f"{arguments.get('path') or name}: {error.strerror or error}."
            result = ToolResult(text, failed=True)
        except _REFUSALS as error:
            result = ToolResult(str(error), failed=True)
        if self._setup is not None and (note := self._setup.take_note()):
            result = structs.replace(result, text=f"{note}\n\n{result.text}")
        if files.HAS_SECRET in result.text:
            result = structs.replace(result, masked=lines_with_mask(result.uncut or result.text))
            self._masked_lines |= result.masked
        return structs.replace(result, text=result.text.encode(errors="replace").decode())

    async def preview(
        self, arguments: Mapping[str, Any], spec: WorkspaceSpec
    ) -> Mapping[str, Any] | ToolResult:
        """Return what a person is shown before they approve a push, or a failed result.

        The tree that was shown is remembered, and `_push` refuses to push any other.
        """
        try:
            async with self._busy:
                push = _parsed(arguments, offer.Push)
                publication = await self._preview_push(spec)
        except (msgspec.ValidationError, OSError, *_REFUSALS) as error:
            return ToolResult(str(error), failed=True)
        self._shown_tree = publication.tree
        return dict(msgspec.to_builtins(structs.replace(publication, **structs.asdict(push))))

    async def needs_approval(self, spec: WorkspaceSpec) -> bool:
        """Whether a push would change the forge's CI configuration, so that a person must approve.

        If that cannot be found out, it is True, and `preview` then reports the error.
        """
        self._shown_tree = ""
        if not spec.forge:
            return False
        try:
            async with self._busy:
                publication = await self._preview_push(spec)
                return await self._changes_ci(spec, publication.commit, publication.tree)
        except (OSError, *_REFUSALS):
            return True

    async def _preview_push(self, spec: WorkspaceSpec) -> Publication:
        checkout = self._workspaces.checkout_of(self._workspace)
        head = await checkout.resolve("HEAD")
        pointers = await kept_pointers(self._shell, self._root)
        repository = await self._workspaces.repository(spec)
        return await preview_of(self._shell, self._workspace, repository, head, pointers)

    async def _changes_ci(self, spec: WorkspaceSpec, head: str, tree: str) -> bool:
        repository = await self._workspaces.repository(spec)
        return await changes_ci(self._workspace, repository, head, tree)

    async def _call(
        self, name: str, arguments: Mapping[str, Any], spec: WorkspaceSpec
    ) -> ToolResult:
        match name:
            case offer.READ.name:
                return await self._read(_parsed(arguments, offer.Read))
            case offer.SEARCH.name:
                search = _parsed(arguments, offer.Search)
                searched = FileSearch(self._shell, self._root, search.path, search.context)
                text = await searched.find(search.pattern)
            case offer.CREATE.name:
                create = _parsed(arguments, offer.Create, "text")
                text = await asyncio.to_thread(self._edit, create.path, "", create.text)
            case offer.EDIT.name:
                edit = _parsed(arguments, offer.Edit, "new")
                text = await asyncio.to_thread(self._edit, edit.path, edit.old, edit.new)
            case offer.RUN.name:
                return await self._run(_parsed(arguments, offer.Run))
            case _:
                text = await self._push(_parsed(arguments, offer.Push), spec)
        return ToolResult(text)

    async def _read(self, read: offer.Read) -> ToolResult:
        end = max(read.end, 0)
        size = files.read_chars(state_of(self._turn).context_tokens())
        # Each later model request pays for the text again. So with a limit on tokens or cost, a
        # read without an `end` gets only the default size.
        if not end and _has_limit(self._turn):
            size = files.MAX_CHARS
        lines = (read.start or 1, end)
        text = await asyncio.to_thread(files.read, self._root, read.path, *lines, size)
        return ToolResult(text, whole=True)

    def _edit(self, name: str, old: str, new: str) -> str:
        """Edit or create a file.

        Refuse new lines that the model has copied with a masked secret.
        """
        if self._masked_lines & (lines_with_mask(new) - lines_with_mask(old)):
            raise Refusal(files.KEEP_SECRET)
        result = files.edit(self._root, name, old, new)
        written = files.inside(self._root, name).relative_to(self._root)
        self._workspaces.checkout_of(self._workspace).note_written(str(written))
        return result

    async def _run(self, run: offer.Run) -> ToolResult:
        """Run a command.

        The call succeeds whatever the exit code, because it may have written files.
        """
        timeout_s = run.timeout_s or offer.TIMEOUT_S
        ended = await self._shell.run(
            run.command, timeout_s=timeout_s, kept_bytes=COMMAND_BYTES, expects_more=True
        )
        stopped = f"stopped after at most {timeout_s:g} s (`timeout_s`)"
        end = stopped if ended.code is None else f"exit code {ended.code}"
        output, note = await asyncio.to_thread(all_output, ended)
        short = without_middle(output, ended.dropped, name_of(output))
        return ToolResult(
            f"{short}{note}\n[{end}]".lstrip("\n"),
            exit_code=TIMED_OUT if ended.code is None else ended.code,
            uncut="" if short == output else output,
        )

    async def _push(self, push: offer.Push, spec: WorkspaceSpec) -> str:
        """Commit all changes and push the branch. Return the text for the model.

        Raises Refusal if nothing was pushed, also if there was nothing new to push.
        """
        branch = self._workspace.branch
        if not await allows_push(self._turn, spec, HEADS + branch):
            from crewlet.agents.gateway.turn_gateway import refusals_of  # it imports httpx2

            raise Refusal(refusals_of(self._turn).ref(branch))
        base = self._workspace.base
        # Git's hooks are skipped if `run` or `push` needs approval. A model could otherwise write a
        # hook that does what a person would have to approve.
        hooks = {"run", "push"}.isdisjoint(spec.approve)
        checkout = self._workspaces.checkout_of(self._workspace)
        pointers = await kept_pointers(self._shell, self._root)
        notes = await commit_all(
            self._shell, base, push.message, hooks=hooks, may_skip=not spec.merges, kept=pointers
        )
        if self._shown_tree and self._shown_tree != await checkout.resolve("HEAD^{tree}"):
            raise Refusal("Committed, but not pushed: it is not what was approved. Push again.")
        # If no person has approved this push, it changed no CI file when that was checked. A git
        # hook may have changed one since.
        unapproved_head = spec.forge and not self._shown_tree and await checkout.resolve("HEAD")
        if unapproved_head and await self._changes_ci(spec, unapproved_head, unapproved_head):
            raise Refusal("Committed, but not pushed: a hook has changed CI. Push again.")
        if ignored := [shown(name) for name in await checkout.ignored()]:
            how = "add it with `git add -f`, or change .gitignore"
            notes.insert(0, f"Git ignores {listed(ignored)}. To push such a file, {how}.")
        heads = await checkout.clone.heads(branch, base)
        before = heads.get(HEADS + branch, "")
        commit = before
        if before or await checkout.differs_from(heads.get(HEADS + base, "")):
            try:
                commit = await self._workspaces.push(self._workspace, spec, force=push.force)
            except Behind:
                rebase = f"origin/{branch} has commits that you lack. Rebase onto it."
                raise Refusal(f"Committed, but not pushed: {rebase}") from None
            except GitFailed as error:
                raise Refusal(f"Committed, but not pushed:\n{error.said}") from None
        branch_state = await self._workspaces.branch(self._workspace, spec)
        if branch_state.unpushed:
            notes.insert(0, f"Still not pushed: {branch_state.unpushed}.")
        changes = (
            f"Its difference from {base}: {listed(branch_state.files, PUSHED_FILES) or 'none'}."
        )
        if branch_state.head != before:
            return "\n".join(
                [f"Pushed {branch_state.head[:12]} to the branch {branch}.", changes, *notes]
            )
        if branch_state.files:
            why_not = f"Nothing new to push: the branch already has {commit[:12]}."
        else:
            why_not = f"Nothing to push: the branch equals {base}. Create or edit a file first."
        raise Refusal("\n".join([why_not, *notes]))


def _has_limit(turn: Turn) -> bool:
    """Whether the company file limits the tokens or the cost of the seat's turns."""
    agents = agents_of(turn)
    seat = agents.company().seat(turn.seat.handle) if agents else None
    handler = agents.company().handler_of(seat) if agents and seat else None
    agent = handler.agent if handler else None
    return agent is not None and bool(agent.max_tokens or agent.max_cost_usd)


def _parsed[A](arguments: Mapping[str, Any], kind: type[A], text: str = "") -> A:
    """Parse a call's arguments, taking `null` and '' as not given.

    `text` names an argument that may be empty but must not be missing, such as a file's content.
    Raises Refusal and ValidationError.
    """
    stated = {name: value for name, value in arguments.items() if value not in (None, "")}
    parsed = msgspec.convert(stated, kind, strict=False)
    if text and arguments.get(text) is None:
        raise Refusal(f'Nothing was written, because `{text}` is missing. For no text, give "".')
    return parsed
