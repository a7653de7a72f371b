"""`crewlet lesson`: lists, adds, decides and undoes what seats have learned."""

from typing import Any, Final

import click

from crewlet.cli.common.remote_command import DONE, Args, RemoteCommand, given_only, group, handle
from crewlet.cli.common.table import Column, Row, columns_of

_STATES: Final = ("active", "proposed", "rejected", "removed", "all")


def _shown(row: Row) -> Row:
    scope = next((f"{name} {row[name]}" for name in ("tool", "skill", "about") if row[name]), "")
    return {
        **row,
        "for": scope,
        "text": f"Forget: {row['text']}" if row["removes"] else row["text"],
    }


def _with_history(row: Row) -> Row:
    """Leave out the empty fields, and give each version a line."""
    hidden = ("handle", "key")
    stated: dict[str, Any] = {name: one for name, one in row.items() if one and name not in hidden}
    for one in stated.pop("versions"):
        state = f"undone by {one['undone_by']}" if one["undone_by"] else one["state"]
        state = "earlier" if state == "active" and one["text"] != row["text"] else state
        stated[f"version {one['version']}"] = f"{one['text']} ({state}; {one['by'] or 'a note'})"
    return stated


def _split_id(args: Args) -> Args:
    """Split the lesson's id, `HANDLE/KEY`, into the verb's two arguments."""
    seat, _, key = args["id"].partition("/")
    if not key:
        raise click.BadParameter("the id of a lesson is HANDLE/KEY; `crewlet lesson ls` lists them")
    return {"handle": seat, "key": key}


def _id(*, required: bool = True) -> click.Argument:
    return click.Argument(["id"], required=required)


def _seat() -> click.Option:
    return click.Option(["--seat"], metavar="HANDLE", help="Only this seat.")


def _version() -> click.Option:
    about = "Refuse if the proposal is no longer this version."
    return click.Option(["--version"], type=click.IntRange(1), help=about)


LESSONS: Final = (
    RemoteCommand(
        words="lesson ls",
        about="List the active and the proposed lessons.",
        params=(
            _seat(),
            click.Option(["--state"], type=click.Choice(_STATES), help="Only these."),
            click.Option(["--turn"], metavar="ID", help="Only what this turn wrote."),
        ),
        columns=(
            *(Column("id"), Column("state"), Column("version", spare=2), Column("by", spare=1)),
            *(Column("for", spare=1), Column("text", free=True)),
        ),
        prepared=given_only,
        shown=_shown,
        examples="lesson ls\nlesson ls --seat dev --state proposed",
    ),
    RemoteCommand(
        words="lesson show",
        about="Show a lesson with its evidence, its turn and its versions.",
        params=(_id(),),
        prepared=_split_id,
        shown=_with_history,
        examples="lesson show dev/crash-label",
    ),
    RemoteCommand(
        words="lesson add",
        about="Teach a seat a lesson for all its later turns.",
        params=(
            handle(),
            click.Argument(["text"]),
            click.Option(["--key"], help="Replace the lesson with this key, or give it this key."),
            click.Option(["--tool"], metavar="PATTERN", help="Show it at calls of these tools."),
            click.Option(["--skill"], metavar="NAME", help="Show it with this skill."),
            click.Option(["--about"], metavar="ACCOUNT", help="Show it when this account writes."),
        ),
        columns=DONE,
        prepared=given_only,
        examples='lesson add dev "Label crashes kind/bug"\n'
        'lesson add dev "Answer in German" --about github:kim',
    ),
    RemoteCommand(
        words="lesson accept",
        about="Make a proposed lesson active.",
        params=(_id(), click.Option(["--text"], help="Accept it in these words."), _version()),
        columns=DONE,
        prepared=given_only,
        examples="lesson accept dev/crash-label --version 1",
    ),
    RemoteCommand(
        words="lesson reject",
        about="Reject a proposed lesson.",
        more="Its key cannot be proposed again for 90 days.",
        params=(_id(), _version()),
        columns=DONE,
        prepared=given_only,
        examples="lesson reject dev/crash-label",
    ),
    RemoteCommand(
        words="lesson undo",
        about="Restore the version before, or remove a lesson that has none.",
        params=(
            _id(required=False),
            click.Option(["--turn"], metavar="ID", help="Undo all that this turn wrote."),
            click.Option(["--conversation"], metavar="KEY", help="Undo all from this one."),
        ),
        columns=DONE,
        prepared=given_only,
        examples="lesson undo dev/crash-label\nlesson undo --conversation github:acme/app#7",
    ),
    RemoteCommand(
        words="lesson rm",
        about="Remove a lesson; `lesson undo` brings it back.",
        params=(_id(),),
        columns=DONE,
        examples="lesson rm dev/crash-label",
    ),
    RemoteCommand(
        words="lesson stats",
        about="Count turns, corrections and costs by week.",
        more="Only seats with the key `learning` are counted.",
        params=(_seat(),),
        columns=columns_of(
            "seat week turns corrections failed_calls usd_per_turn reflections reflection_usd"
            " cost_guessed"
        ),
        prepared=given_only,
        examples="lesson stats\nlesson stats --seat dev",
    ),
)

lesson = group("lesson", "What seats have learned.", LESSONS)
