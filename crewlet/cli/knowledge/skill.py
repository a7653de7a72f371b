"""`crewlet skill`: lists, shows, imports, exports, drafts and promotes skills."""

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from crewlet.cli.common.exits import FAILED, OK, PARTIAL, REFUSED, USAGE, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import encoding_option, examples, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.remote_command import DONE, RemoteCommand, given_only, group
from crewlet.cli.common.state import Json
from crewlet.cli.common.table import Column, Row, columns_of
from crewlet.cli.knowledge.page import print_text
from crewlet.cli.knowledge.page_folder import Terminal
from crewlet.common import disk
from crewlet.common.wording import counted

if TYPE_CHECKING:
    from crewlet.features.knowledge.skills.folder import LocalSkill

COLUMNS: Final = columns_of("action skill files note", free="note")


def _rows(data: Path, verb: str, **args: Any) -> list[Json]:
    return [json.loads(row) for row in ask(data, verb, args)]


def _shown(row: Mapping[str, Any]) -> Row:
    seats = ", ".join(row["seats"]) or ("" if row["problem"] else "all")
    about = row["problem"] or row["description"]
    return {**row, "seats": seats, "tools": ", ".join(row["tools"]), "description": about}


@click.command("show", epilog=examples("skill show pdf", "skill show pdf --file forms.md"))
@click.argument("name")
@click.option("--file", default="SKILL.md", metavar="PATH", help="Another file of the skill.")
@remote_options
def show(data: Path, out: Output, name: str, file: str) -> None:
    """Print a skill's text."""
    (row,) = _rows(data, "skill.show", name=name, file=file)
    if out.format == "table":
        print_text(row["text"])
    else:
        out.one(encode(row))


@click.command("import", epilog=examples("skill import skills", "skill import .claude/skills/pdf"))
@click.argument("folder", type=click.Path(exists=True, file_okay=False, path_type=Path))
@encoding_option
@remote_options
def import_skills(data: Path, out: Output, folder: Path, encoding: str) -> int:
    """Create and update skills from the SKILL.md files below a folder.

    A skill's other Markdown files become pages below it; scripts and other files are skipped. A bad
    skill is refused, and the others are imported. An import never removes a page."""
    from crewlet.features.knowledge.skills.folder import skills_in

    _rows(data, "skill.ls")  # one refusal for a company without skills, not one for each
    if not (local_skills := list(skills_in(folder, encoding))):
        raise Failed(f"there is no SKILL.md in or below {folder}", USAGE)
    terminal = Terminal(data)
    rows: list[Row] = []
    first: dict[str, LocalSkill] = {}
    for number, local in enumerate(local_skills):
        terminal.progress("importing", number, len(local_skills))
        if local.left_out:
            rows.append(_refused(local.path.name, local.left_out) | {"action": "skipped"})
            continue
        first_of_name = first.setdefault(local.name, local)
        problem = local.problem or (
            f"{first_of_name.path} has the same name" if first_of_name is not local else ""
        )
        rows.append(_refused(local.path.resolve().name, problem) if problem else _put(data, local))
    return _finish(terminal, out, rows)


def _put(data: Path, local: LocalSkill) -> Row:
    """Upload the files of one skill, and return its row of the report."""
    actions: list[str] = []
    for file, text in local.texts.items():
        try:
            (done,) = _rows(data, "skill.put", name=local.name, file=file, text=text)
        except Failed as error:
            if error.code == FAILED:
                raise
            return _refused(local.name, f"{file}: {error}") | {"files": len(actions)}
        actions.append(done["note"])
    action = actions[0] if actions[0] == "create" or len(set(actions)) == 1 else "update"
    top_names = dict.fromkeys("".join(path.partition("/")[:2]) for path in local.skipped)
    note = f"skipped {counted(len(local.skipped), 'other file')}: {', '.join(top_names)}"
    row = {"action": action, "skill": local.name, "files": len(actions)}
    return {**row, "note": note if top_names else "", "skipped": local.skipped}


def _refused(name: str, why: str) -> Json:
    return {"action": "refused", "skill": name, "files": 0, "note": why}


def _finish(terminal: Terminal, out: Output, rows: list[Row]) -> int:
    """Print the report, and return the exit code: OK, PARTIAL if some were refused, or REFUSED."""
    counts = Counter(row["action"] for row in rows)
    summary = ", ".join(f"{action} {count}" for action, count in sorted(counts.items()))
    terminal.say(f"crewlet: {summary or 'there are no skills'}")
    out.rows(map(encode, rows), COLUMNS)
    for row in rows if out.format == "table" else ():  # the table may cut a long reason
        if row["action"] in ("refused", "skipped"):
            terminal.say(f"crewlet: {row['skill']}: {row['note']}")
    return OK if not counts["refused"] else PARTIAL if len(counts) > 1 else REFUSED


@click.command("export", epilog=examples("skill export skills", "skill export .claude/skills"))
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path))
@click.option("--force", is_flag=True, help="Overwrite files that have another text.")
@remote_options
def export_skills(data: Path, out: Output, folder: Path, force: bool) -> int:
    """Write each skill to FOLDER/NAME, in the Agent Skills format.

    An export never removes a file."""
    terminal = Terminal(data)
    rows = []
    for number, skill in enumerate(skills := _rows(data, "skill.ls")):
        terminal.progress("exporting", number, len(skills))
        try:
            rows.append(_export(data, folder, skill, force))
        except OSError as error:
            rows.append(_refused(skill["name"], f"{error.filename}: {error.strerror}"))
    return _finish(terminal, out, rows)


def _export(data: Path, folder: Path, skill: Json, force: bool) -> Row:
    """Write one skill's files below `folder`, and return its row of the report."""
    if skill["problem"]:
        return _refused(skill["name"], skill["problem"])
    texts = {folder / skill["name"] / file: text for file, text in _texts(data, skill)}
    if outside := [p for p in texts if not p.resolve().is_relative_to(folder.resolve())]:
        return _refused(skill["name"], f"{outside[0]} is a link that leaves {folder}")
    new = {path: text for path, text in texts.items() if not _has(path, text)}
    if (differing := [path for path in new if path.exists()]) and not force:
        return _refused(skill["name"], f"{differing[0]} has another text; --force overwrites it")
    action = "unchanged" if not new else "update" if any(map(Path.exists, texts)) else "create"
    for path, text in new.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text)
    disk.flush_named(*new)
    return {"action": action, "skill": skill["name"], "files": len(texts), "note": ""}


def _texts(data: Path, skill: Json) -> Iterator[tuple[str, bytes]]:
    from crewlet.features.knowledge.skills.folder import SKILL_MD
    from crewlet.features.knowledge.skills.skill_file import portable

    for file in skill["files"]:
        text = _rows(data, "skill.show", name=skill["name"], file=file)[0]["text"]
        yield file, (portable(text) if file == SKILL_MD else text).encode()


def _has(path: Path, text: bytes) -> bool:
    return path.is_file() and path.read_bytes() == text


SKILLS: Final = (
    RemoteCommand(
        words="skill ls",
        about="List the skills, and how often they were loaded.",
        params=(click.Option(["--seat"], metavar="HANDLE", help="Only this seat's."),),
        columns=(
            *(Column("name"), Column("state"), Column("seats", spare=2), Column("tools", spare=1)),
            *(Column("loads", spare=1), Column("description", free=True)),
        ),
        prepared=given_only,
        shown=_shown,
        examples="skill ls\nskill ls --seat dev",
    ),
    show,
    import_skills,
    export_skills,
    RemoteCommand(
        words="skill draft",
        about="Have the auxiliary model propose a skill from turns of one seat.",
        params=(
            click.Argument(["name"]),
            click.Option(
                ["--turn", "turns"], metavar="ID", multiple=True, required=True, help="Up to five."
            ),
        ),
        columns=DONE,
        examples="skill draft release --turn 3f2a9c1d",
    ),
    RemoteCommand(
        words="skill promote",
        about="Give a skill of some seats to all seats.",
        params=(click.Argument(["name"]),),
        columns=DONE,
        examples="skill promote release",
    ),
)

skill = group("skill", "Procedures that seats load when they need them.", SKILLS)
