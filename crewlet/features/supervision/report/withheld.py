"""Builds the report's notice that a seat's turns for outsiders were denied some tools. No I/O.

It appears once for each seat.
"""

from crewlet.features.people.outsiders.first_time import FirstTime
from crewlet.features.supervision.report.results import Need


def row_of(handle: str, first: FirstTime) -> Need:
    keys = ", ".join(f"`{key}`" for key in first.keys)
    servers = [key.removesuffix(".insiders") for key in first.keys if key.startswith("tools.")]
    edits = [f"add `insiders: []` to `{server}`" for server in servers]
    if built_in := ", ".join(f"`{key}`" for key in first.keys if not key.startswith("tools.")):
        edits.append(f"set {built_in} to `insiders` for reading, or to `all`")
    fix = (
        f"if such turns need them, {' and '.join(edits)}; "
        "a member of your team is an insider with a `contact`"
    )
    return Need(
        kind="alarm",
        id=handle,
        handle=handle,
        conversation="",
        since=first.at,
        text=f"tools were withheld from a turn of {handle} for an outsider: {keys}",
        command=f"crewlet tools ls {handle}",
        code="tools_withheld",
        fix=fix,
    )
