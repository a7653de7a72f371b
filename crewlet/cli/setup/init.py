"""`crewlet init`: writes a new company and its handler."""

import os
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import FAILED, OK, REFUSED, USAGE, Failed
from crewlet.cli.common.options import COMPANY_FILE, output_option
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.terminal import visible
from crewlet.common import disk
from crewlet.common.wording import argument

if TYPE_CHECKING:
    from crewlet.cli.setup.init_workspace import RepositoryFacts
    from crewlet.company import Company
    from crewlet.company.templates import Team

EPILOG: Final = """\b
Examples:
  crewlet init                        asks a few questions, and writes into the current folder
  crewlet init acme --handler agent   takes the key from the environment, and the defaults
  crewlet init --handler claude --repo https://github.com/acme/app --mission "Fix bugs"
  crewlet init --repo https://github.com/acme/app --login ada
  crewlet init --template support --provider openai
  crewlet init acme --name Acme --role Developer --role Reviewer --handler command
\b
Exit codes: 0 written, 1 a file could not be written, 2 usage, 3 a file exists already.
"""

OWN_CODE: Final = ("python", "command", "openai")
"""The handlers for which `init` writes a minimal company, with only roles, and not a team."""

PROVIDERS: Final = ("anthropic", "openai", "gemini")
HANDLERS: Final = click.Choice(("agent", "claude", "codex", "gemini", *OWN_CODE))

_LOCAL: Final = "local"
_WORKERS: Final = {
    "anthropic": ("agent", "anthropic"),
    "openai": ("agent", "openai"),
    "google": ("agent", "gemini"),
    _LOCAL: ("agent", _LOCAL),
    **{name: (name, None) for name in ("claude", "codex", "gemini", "python", "command")},
}
"""The answers to "Who does the work?", with their handler and provider."""


@dataclass(frozen=True)
class _Options:
    folder: Path
    name: str | None
    roles: tuple[str, ...]
    handler: str | None
    template: str | None
    mission: str | None
    repo: str | None
    person: str | None
    provider: str | None
    model: str | None
    base_url: str | None
    login: str | None = None

    @property
    def are_absent(self) -> bool:
        """Whether the command line gave no option but the folder."""
        return not any(value for name, value in vars(self).items() if name != "folder")

    @property
    def wants_team(self) -> bool:
        """Whether an option was given that only a company from a template uses."""
        team_options = (
            self.template,
            self.mission,
            self.repo,
            self.person,
            self.login,
            self.provider,
        )
        return any(team_options)


@click.command(epilog=EPILOG)
@click.argument("folder", default=".", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--handler",
    type=HANDLERS,
    help="Who does the work: a model, a program or your code. With no option at all: python.",
)
@click.option(
    "--template",
    type=click.Choice(("software", "support", "research")),
    help="The kind of work; default: software.",
)
@click.option("--mission", metavar="TEXT", help="What the company should do.")
@click.option("--repo", help="A path or a URL, `new` or `none`; default: this checkout, else new.")
@click.option("--name", help="The company's name; default: the folder's name.")
@click.option("--person", metavar="NAME", help="Your name; default: the one that git has.")
@click.option("--login", help="Your own login on GitHub or Gitea; default: the token's.")
@click.option("--role", "roles", multiple=True, help="An agent's role; repeatable.")
@click.option(
    "--provider", type=click.Choice(PROVIDERS), help="An agent's; default: whose key is set."
)
@click.option("--model", help="The model's name.")
@click.option("--base-url", metavar="URL", help="The model's endpoint.")
@click.option("-y", "--yes", is_flag=True, help="Ask nothing; use the defaults.")
@output_option
def init(yes: bool, out: Output, **values: Any) -> int:
    """Write a new company file.

    It has you, a lead and a worker, a tracker, pages and a budget. On a terminal, this asks for
    what the options leave open. Keys go to .env, which git is told to ignore. It never overwrites a
    file. The handlers python, command and openai get only roles.
    """
    options = _Options(**values)
    ask = _Questions(silent=yes or not _on_terminal())
    _refuse_existing(options.folder / COMPANY_FILE)
    if options.handler is None and not options.wants_team:
        if options.model is not None or options.base_url is not None:
            # A script gets the minimal `openai` company, as in the first release. A person gets a
            # team with that provider.
            choice: dict[str, Any] = {"handler" if ask.silent else "provider": "openai"}
            options = replace(options, **choice)
        elif ask.silent:
            options = replace(options, handler="python")
            if (options.folder / ".git").exists():
                note("this company will not work on the repository; that needs `init --repo .`")
    if options.handler in OWN_CODE:
        if options.wants_team:
            flags = "--template, --mission, --repo, --person, --login and --provider"
            raise Failed(f"{flags} need --handler agent, claude, codex or gemini", USAGE)
        _create_minimal(options, ask, out)
    else:
        _create_team(options, ask, out)
    return OK


def _create_team(options: _Options, ask: _Questions, out: Output) -> None:
    """Ask what the options leave open, and write a company from a template."""
    from crewlet import logs
    from crewlet.cli.setup import init_team, init_workspace
    from crewlet.cli.setup.notices import local_zone, url_for_notices
    from crewlet.company import env_file
    from crewlet.company.templates import NOTIFY_URL, TEMPLATES, Team

    logs.configure()
    folder = options.folder
    template = TEMPLATES[options.template or "software"]
    variables = env_file.variables(folder)
    # A script with options may feed a fixed number of answers, so it gets no further question.
    asks_login = options.are_absent and not ask.silent
    mission = ask(options.mission, "What should the company do?", template.mission)
    handler, provider = _worker(options, ask, variables)
    if handler in OWN_CODE:
        _create_minimal(replace(options, handler=handler), _Questions(silent=True), out)
        return
    if handler == "agent" and provider in ("openai", _LOCAL):
        options = _with_server(options, ask, is_local=provider == _LOCAL)
        provider = "openai"
    # `key` and `token` are names of variables. `keys` has the value of each for `.env`, or ''.
    key = init_team.key_variable(handler, provider, options.base_url or "", variables)
    keys = {key: _api_key(key, variables, ask)} if key else {}
    usual = init_team.default_repo(folder) if template is TEMPLATES["software"] else init_team.NONE
    repo = ask(options.repo, "Which repository? A path, a URL, `new` or `none`", usual)
    token = init_team.GIT_TOKEN if repo.startswith(("https://", "http://")) else ""
    if token:
        keys[token] = variables.get(token) or ("" if ask.silent else init_team.ask_for_token())
    in_file = init_team.repo_in_file(repo, folder)
    facts = init_workspace.NEW
    if repo != init_team.NEW:
        facts = init_workspace.examine(in_file, folder, keys.get(token, ""))
    account = init_workspace.checked_login(facts, keys.get(token, ""), options.login or "")
    setup, check = _commands(facts, ask)
    forge = facts.address.vendor if facts.address and check else ""
    person = options.person or init_team.person_here(folder)
    if url := url_for_notices(variables.get(NOTIFY_URL), silent=ask.silent):
        keys[NOTIFY_URL] = url
    if forge and asks_login:
        account = init_workspace.ask_for_login(facts, keys[token])
    if options.login and not forge:
        note("--login is not used, because this company opens no pull requests")
    team = Team(
        name=_name_of_folder(folder) if options.name is None else options.name.strip(),
        template=template,
        mission=mission,
        person=person,
        login=init_team.handle_of(person),  # in crewlet; `account` is the login at the forge
        workers=tuple(map(str.strip, options.roles)) or (template.worker,),
        handler=handler,
        provider=provider,
        model=options.model or "",
        base_url=options.base_url or "",
        key=key,
        repo=in_file,
        setup=setup,
        check=check,
        base=facts.base,
        tests=facts.proposal.tests,
        hosts=init_workspace.hosts_for(facts),
        forge=forge,
        account=account,
        email=facts.email,
        token=token,
        timezone=local_zone(),
        notifies=bool(url),
    )
    _write_team(team, folder, keys, facts, out)


def _api_key(name: str, variables: Mapping[str, str], ask: _Questions) -> str:
    """Return the value of the variable `name`, or else what the user types, or ''."""
    from crewlet.cli.setup.init_team import ask_for_key

    return variables.get(name) or ("" if ask.silent else ask_for_key(name))


def _commands(facts: RepositoryFacts, ask: _Questions) -> tuple[str, str]:
    """Return `setup` and `check`: the proposed commands, unless the user changes them."""
    from crewlet.cli.setup.init_team import NONE
    from crewlet.cli.setup.init_workspace import about_optional

    if setup := facts.proposal.setup:
        ask.explain(about_optional(setup, facts))
        setup = ask(None, "What prepares a fresh checkout? A command or `none`", setup)
    if check := facts.proposal.check:
        check = ask(None, "What must pass before you are asked to merge? Or `none`", check)
    return "" if setup == NONE else setup, "" if check == NONE else check


def _write_team(
    team: Team, folder: Path, keys: dict[str, str], facts: RepositoryFacts, out: Output
) -> None:
    """Write the team's files and print the next steps. `keys` are the variables for `.env`."""
    from crewlet.cli.setup import init_team, init_workspace
    from crewlet.company import env_file
    from crewlet.company.templates import LABEL

    is_new = facts is init_workspace.NEW
    company = _parsed(team.text(), keys)
    written = _write(folder, {str(COMPANY_FILE): team.text()})
    notes = list(init_team.finish(folder, team, keys, new_repo=is_new))
    written += [folder / env_file.NAME, folder / ".gitignore"]
    if is_new:
        written.append(folder / init_team.NEW_REPO)
    stored = env_file.read(folder)
    steps = [f"crewlet secret set {name}" for name in keys if not stored.get(name)]
    task = f"work new {argument(team.template.first_task)} --assignee {company.seats[2].handle}"
    steps += ["crewlet doctor    # tries the model and a turn in the sandbox", "crewlet up"]
    if team.forge:
        notes += init_workspace.add_label(facts, keys[team.token])
        steps.append(f"# then give an issue the label `{LABEL}`")
    else:
        steps.append(f"crewlet {task}    # in a second terminal")
    about = [f"{name} is in .env" for name in keys if stored.get(name)]
    summary = list(init_workspace.summary(team, facts))
    _report(out, company, written, steps, about + summary)
    for line in notes if out.format == "table" else summary + notes:
        note(visible(line))


def _with_server(options: _Options, ask: _Questions, *, is_local: bool) -> _Options:
    """Return the options with the URL and model of an OpenAI-compatible server, if one is used."""
    url = options.base_url
    if is_local:
        url = ask(url, "What is the server's URL?", "http://127.0.0.1:8080/v1")
    if not url:
        return options
    model = ask(options.model, "Which model of that server?", None)
    return replace(options, base_url=url, model=model)


def _worker(options: _Options, ask: _Questions, variables: Mapping[str, str]) -> tuple[str, str]:
    """Return the handler, and the provider of an `agent`."""
    from crewlet.cli.setup.init_team import workers_found

    workers = workers_found(variables)
    handler = options.handler
    provider = options.provider
    if provider and handler not in (None, "agent"):
        raise Failed("--provider needs --handler agent", USAGE)
    if handler is None and provider is None:
        ask.explain(f"found {name}: {reason}" for name, reason in workers.items())
        ask.explain(["anthropic, openai, google and local are models; the others are programs"])
        first = next(iter(workers), "anthropic")
        handler, provider = _WORKERS[ask(None, "Who does the work?", first, click.Choice(_WORKERS))]
    with_key = (_WORKERS[name][1] for name in workers)
    return handler or "agent", provider or next(filter(None, with_key), "anthropic")


def _create_minimal(options: _Options, ask: _Questions, out: Output) -> None:
    """Write a minimal company for one of the handlers in OWN_CODE, and print the next steps."""
    from crewlet.cli.setup.notices import local_zone
    from crewlet.company.sections.endpoint import BASE_URL
    from crewlet.company.starter import KEY_VARIABLE, Starter

    handler = options.handler or "python"
    model = options.model
    base_url = options.base_url
    if handler != "openai" and (model is not None or base_url is not None):
        raise Failed("--model and --base-url need a handler that has a model", USAGE)
    name = ask(options.name, "Name of the company", _name_of_folder(options.folder))
    if not (roles := options.roles):
        listed = ask(None, "Roles of its agents, separated by commas", "Developer")
        roles = tuple(filter(str.strip, listed.split(","))) or ("Developer",)
    if handler == "openai":
        base_url = ask(base_url, "URL of the endpoint", BASE_URL)
        if not (model := ask(model, "Name of the model", None)):
            raise Failed("an openai handler needs a model; give --model NAME", USAGE)
    starter = Starter(
        name=name,
        roles=tuple(role.strip() for role in roles),
        handler=handler,
        model=model or "",
        base_url=base_url or BASE_URL,
        timezone=local_zone(),
    )
    files = starter.files()
    company = _parsed(files[str(COMPANY_FILE)], [KEY_VARIABLE])
    steps = ([f"export {KEY_VARIABLE}=..."] if starter.needs_key else []) + ["crewlet up"]
    steps += [f'crewlet send {company.seats[0].handle} "Say hello"    # in a second terminal']
    _report(out, company, _write(options.folder, files), steps, [])


def _name_of_folder(folder: Path) -> str:
    return folder.resolve().name or "Company"


def _on_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()


class _Questions:
    """Takes a value from its option, else from the user, else from its default."""

    def __init__(self, *, silent: bool) -> None:
        self.silent = silent

    def explain(self, lines: Iterable[str]) -> None:
        """Print what helps to answer the next question."""
        for line in () if self.silent else lines:
            click.echo(visible(f"  {line}"), err=True)

    def __call__(
        self,
        value: str | None,
        question: str,
        default: str | None,
        choices: click.Choice[str] | None = None,
    ) -> str:
        if value is None and not self.silent:
            value = click.prompt(question, default=default, type=choices, err=True)
        return ((default or "") if value is None else value).strip()


def _parsed(text: str, keys: Iterable[str]) -> Company:
    """Parse the new company file, so that invalid choices are refused before anything is written.

    The variables in `keys` may not be set yet, so each gets a placeholder.
    """
    from crewlet.company import FileRefused, parse_company

    try:
        return parse_company(text, env=dict.fromkeys(keys, "https://set.later"))
    except FileRefused as refused:
        reasons = (": ".join(filter(None, (each.path, each.message))) for each in refused.problems)
        raise Failed(visible(f"nothing was written: {'; '.join(reasons)}"), USAGE) from None


def _refuse_existing(path: Path) -> None:
    if os.path.lexists(path):
        way_out = "move it, or name another folder: `crewlet init FOLDER`"
        raise Failed(visible(f"{path} exists, so nothing was written; {way_out}"), REFUSED)


def _write(folder: Path, files: Mapping[str, str]) -> list[Path]:
    """Create all files or none."""
    for name in files:
        _refuse_existing(folder / name)
    written: list[Path] = []
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, text in files.items():
            mode = 0o777 if text.startswith("#!") else 0o666
            descriptor = os.open(folder / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
            written.append(folder / name)
            with os.fdopen(descriptor, "w", encoding="utf-8") as file:
                file.write(text)
        disk.flush_named(*written)
    except OSError as error:
        for path in written:
            path.unlink(missing_ok=True)
        reason = f"{error.filename or folder}: {error.strerror}"
        raise Failed(visible(f"nothing was written: {reason}"), FAILED) from None
    return written


def _report(
    out: Output, company: Company, written: list[Path], steps: list[str], about: list[str]
) -> None:
    files = [*map(str, written)]
    folder = written[0].parent
    if out.format != "table":
        handles = [seat.handle for seat in company.seats]
        out.one(encode({"company": company.name, "seats": handles, "files": files}))
        return
    lines = [f"wrote {', '.join(files)}", *about]
    steps = ([f"cd {argument(str(folder))}"] if folder != Path() else []) + steps
    lines += ["", "To run the company:", *(f"  {step}" for step in steps)]
    sink.write_text("".join(f"{visible(line)}\n" for line in lines))
