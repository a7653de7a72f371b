"""What `crewlet init` finds on this machine and asks, and what it writes beside the company."""

import getpass
import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from crewlet.agents.secrets import PROGRAM_KEYS, PROVIDER_KEYS
from crewlet.cli.common.exits import USAGE, Failed
from crewlet.cli.common.options import DEFAULT_DATA
from crewlet.cli.common.terminal import visible
from crewlet.cli.setup.data_folder_advice import about_a_checkout
from crewlet.cli.setup.local_repository import CommittedFiles, base_of, git_output, repo_output
from crewlet.company import env_file, proposals
from crewlet.company.sections.program import PACKAGES
from crewlet.company.starter import handles_for
from crewlet.company.templates import Team
from crewlet.errors import ConfigError, SeatBlocked

NEW: Final = "new"
NONE: Final = "none"
NEW_REPO: Final = "./app"
NEW_BASE: Final = "main"
GIT_TOKEN: Final = "GIT_TOKEN"  # noqa: S105 - the variable's name

_RIGHTS: Final = """\
The node needs one token for this repository.
  GitHub: write Contents, Issues and Pull requests; read Actions and Commit statuses
          an account that was only invited there: a classic token with `repo`, without `workflow`
  Gitea:  write:repository, write:issue and read:user"""


def workers_found(variables: Mapping[str, str]) -> dict[str, str]:
    """Return each handler or provider that could work here, the readiest first, with the reason."""
    keys = {name.replace("gemini", "google"): key for name, key in PROVIDER_KEYS.items()}
    reasons = {name: f"{key} is set" for name, key in keys.items() if variables.get(key)}
    for name in PROGRAM_KEYS:
        if path := shutil.which(name):
            reasons[name] = f"the program {path}"
    return reasons


def key_variable(handler: str, provider: str, base_url: str, variables: Mapping[str, str]) -> str:
    """Return the variable that holds the handler's API key, or '' if it needs none.

    An OpenAI-compatible endpoint without TLS is local, as a rule, and needs no key.
    """
    if handler == "agent":
        is_local = provider == "openai" and base_url.startswith("http:")
        return "" if is_local else PROVIDER_KEYS[provider]
    names = PROGRAM_KEYS[handler]
    return next((name for name in names if variables.get(name)), names[0])


def person_here(folder: Path) -> str:
    """Return the user's first name from git's settings, or else their login."""
    if name := git_output(folder if folder.is_dir() else Path(), "config", "user.name"):
        return name.split()[0]
    return _login().capitalize()


def handle_of(person: str) -> str:
    """Return a handle for the person. If the name gives none, use the login, or `founder`."""
    (no_handle,) = handles_for([""])
    handles = (handles_for([name])[0] for name in (person, _login(), "founder"))
    return next(handle for handle in handles if handle != no_handle)


def _login() -> str:
    with suppress(KeyError, OSError):
        if (login := getpass.getuser()) != "root":
            return login
    return "founder"


def files_of(repo: Path) -> proposals.Files:
    """The files of the base. Empty unless the repository is local."""
    return CommittedFiles(repo, base_of(repo))


def default_repo(folder: Path) -> str:
    """The checkout that holds the company's folder, or the current one."""
    for candidate in (folder, Path(), folder / NEW_REPO):
        if candidate.is_dir() and (top := git_output(candidate, "rev-parse", "--show-toplevel")):
            return os.path.relpath(top)
    return NEW if shutil.which("git") else NONE


def repo_in_file(answer: str, folder: Path) -> str:
    """Return the user's answer as the value of `workspace.repo`, or '' for none.

    A path is typed relative to the current folder, and written relative to the company's `folder`.
    """
    if answer in (NONE, ""):
        return ""
    if answer == NEW:
        if os.path.lexists(folder / NEW_REPO):
            raise Failed(visible(f"{folder / NEW_REPO} exists; name a repository: --repo"), USAGE)
        return NEW_REPO
    if ":" in answer.partition("/")[0]:
        return answer
    path = Path(os.path.expanduser(answer)).resolve()  # noqa: PTH111 - it never raises
    if not ((path / ".git").exists() or (path / "HEAD").is_file()):
        why = f"{answer} is not a git repository; give one, or `{NEW}` or `{NONE}`"
        raise Failed(visible(why), USAGE)
    relative = os.path.relpath(path, folder.resolve())
    return relative if relative.startswith(".") else f"./{relative}"


def ask_for_key(name: str) -> str:
    text = f"{name} (not shown; Enter to set it later)"
    return str(
        click.prompt(text, default="", show_default=False, hide_input=True, err=True)
    ).strip()


def ask_for_token() -> str:
    click.echo(_RIGHTS, err=True)
    return ask_for_key(GIT_TOKEN)


def finish(folder: Path, team: Team, keys: Mapping[str, str], *, new_repo: bool) -> Iterator[str]:
    """Write `.gitignore`, `.env` and a new repository. Yield what the user still has to do."""
    try:
        env_file.ignore(folder, *(["/app/"] if new_repo else []))
        if not os.path.lexists(folder / env_file.NAME):
            (folder / env_file.NAME).touch(0o600)
        if any(keys.values()) and git_output(folder, "ls-files", env_file.NAME):
            raise ConfigError("git tracks .env; `git rm --cached .env` ends that")
        for name in filter(keys.get, keys):
            if env_file.read(folder).get(name) is None:
                env_file.write(folder, name, keys[name])
    except (OSError, ConfigError) as error:
        yield f"no key was stored: {error}"
    if new_repo:
        author = ("-c", f"user.name={team.person}", "-c", "user.email=", "-c", "commit.gpgsign=0")
        git_output(folder, "init", "-b", NEW_BASE, NEW_REPO)
        git_output(folder / NEW_REPO, *author, "commit", "--allow-empty", "-m", "Start")
    is_local = team.repo and ":" not in team.repo.partition("/")[0]
    if is_local and not repo_output(folder / team.repo, "rev-parse", "--verify", "HEAD"):
        yield f"the repository {team.repo} needs a first commit before an agent can work on it"
    if team.handler in PACKAGES and not shutil.which(team.handler):
        yield f"{team.handler} is not on the PATH: run `npm install -g {PACKAGES[team.handler]}`"
    if team.handler == "codex":
        yield "Codex needs an API key here; a ChatGPT plan does not work"
    if team.repo or team.handler != "agent":
        from crewlet.agents.workspaces.sandbox.confinement import require

        try:
            require(otherwise=team.workspace.edit_for_no_sandbox)
        except SeatBlocked as error:
            yield f"{error}: {error.fix}"
    if team.repo:
        repo = os.path.relpath((folder / team.repo).resolve()) if is_local else team.repo
        yield from _about_the_folder(folder, NEW if new_repo else repo)


def _about_the_folder(folder: Path, repo: str) -> Iterator[str]:
    """Yield advice if the data folder would lie inside a checkout whose tests may be run.

    A repository that only keeps the company's files is fine, and causes no advice.
    """
    top = Path(git_output(folder, "rev-parse", "--show-toplevel"))
    data = folder / (os.environ.get("CREWLET_DATA") or DEFAULT_DATA)
    is_inside = top in data.resolve().parents
    if is_inside and (top == Path(repo).resolve() or proposals.propose(files_of(top)).check):
        yield from about_a_checkout(top, data, repo)
