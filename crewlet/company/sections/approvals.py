"""`approvers`, `approvals`, `notify`, `loop_guard` and `stalled_after_s`: who is asked and when."""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, field, structs

from crewlet.company.cron import rule_fault
from crewlet.company.key import Key
from crewlet.company.reader import SectionValues
from crewlet.company.secret import Secret
from crewlet.company.section import CompanySection, Field, labelled
from crewlet.company.sections.directory import Directory

DAY_S: Final = 24 * 3600
EXPIRE_S: Final = 3 * DAY_S
REMIND_S: Final = 4 * 3600
LOOP_TURNS: Final = 8
STALLED_AFTER_S: Final = 1800
ALARMS_AFTER_S: Final = 300


def approvers_key(default: str) -> Key:
    return Key(
        shape="lines",
        default=default,
        example="[boss]",
        about="Handles or names of the humans who may approve calls and answer questions. "
        "Without a manager all humans may, so that a request always has an approver.",
    )


APPROVAL_KEYS: Final = {
    "approvers": approvers_key("a seat's human managers, else all humans"),
    "approvals": Key(
        shape="table", of="approvals", about="Reminders and expiry of questions to people."
    ),
    "notify": Key(
        shape="table", of="notify", about="Where questions, alarms and the report are sent."
    ),
    "loop_guard": Key(
        shape="integer",
        default=str(LOOP_TURNS),
        minimum=0,
        maximum=1000,
        example="20",
        about="Wakes by agents in one conversation before a person is asked. 0 turns it off.",
    ),
    "stalled_after_s": Key(
        shape="number",
        default=str(STALLED_AFTER_S),
        minimum=0,
        maximum=30 * DAY_S,
        example="3600",
        about="Seconds until the agent of a stalled item is reminded. 0 turns it off.",
    ),
}


APPROVAL_SECTIONS: Final = {
    "approvals": {
        "expire_s": Key(
            shape="number",
            default=str(EXPIRE_S),
            minimum=1,
            maximum=30 * DAY_S,
            example="86400",
            about="Seconds after which an unanswered question counts as refused.",
        ),
        "remind_s": Key(
            shape="number",
            default=str(REMIND_S),
            minimum=0,
            maximum=30 * DAY_S,
            example="3600",
            about="Seconds until the first reminder; the wait doubles each time. 0 means none.",
        ),
    },
    "notify": {
        "command": Key(
            shape="command",
            example="[python, notify.py]",
            about="A program that gets each notice as JSON on standard input.",
        ),
        "url": Key(
            shape="secret",
            example="${NOTIFY_URL}",
            about="A chat hook or push service that gets the same JSON in a POST.",
        ),
        "report": Key(
            shape="line",
            example='"0 7 * * *"',
            about="When to send the report: a cron rule in the company's time zone.",
        ),
        "alarms_after_s": Key(
            shape="number",
            default=str(ALARMS_AFTER_S),
            minimum=0,
            maximum=30 * DAY_S,
            example="60",
            about="Seconds for which an alarm must last before it is sent. 0 sends none.",
        ),
    },
}


class ApprovalSettings(Struct, frozen=True, kw_only=True):
    """`approvers` has the seats for which the file names approvers, by handle."""

    approvers: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    expire_s: float = float(EXPIRE_S)
    remind_s: float = float(REMIND_S)
    notify: tuple[str, ...] = ()
    """The arguments of `notify.command`, or () if there is none."""
    notify_url: Secret | None = None
    loop_guard: int = LOOP_TURNS
    stalled_after_s: float = float(STALLED_AFTER_S)
    report: str = ""
    """The cron rule of `notify.report`, or '' if no report is sent."""
    alarms_after_s: float = float(ALARMS_AFTER_S)


def read_approvals(record: SectionValues, directory: Directory) -> ApprovalSettings:
    """Read the company's keys, and the `approvers` of all units and roles."""
    times = record.block("approvals")
    notify = record.block("notify")
    if "command" in notify.values and not notify.lines("command"):
        problem = "the command is empty; its first word is the program"
        directory.report.add(*notify.at("command"), problem)
    if record.has("notify") and not notify.values.keys() & {"command", "url"}:
        directory.report.add(*record.at("notify"), "write a `command` or a `url`")
    url = notify.secret("url")
    if url is not None and not url.reveal().startswith(("http://", "https://")):
        directory.report.add(*notify.at("url"), "the value must start with https:// or http://")
    if "report" in notify.values and (fault := rule_fault(notify.line("report"))):
        directory.report.add(*notify.at("report"), f"the cron rule {fault}")
    return times.onto(
        ApprovalSettings(),
        approvers=directory.inherited(
            record, "approvers", lambda one, _: _approvers(one, directory)
        ),
        notify=notify.lines("command"),
        notify_url=url,
        loop_guard=int(record.number("loop_guard", LOOP_TURNS)),
        stalled_after_s=record.number("stalled_after_s", STALLED_AFTER_S),
        report=notify.line("report"),
        alarms_after_s=notify.number("alarms_after_s", ALARMS_AFTER_S),
    )


def _approvers(record: SectionValues, directory: Directory) -> tuple[str, ...]:
    """The record's own list, which replaces the inherited one."""
    handles = []
    for index, who in enumerate(record.lines("approvers")):
        handle = directory.handle(who, record, "approvers", f"[{index}]")
        if handle and directory.by_handle[handle].is_agent:
            location, path = record.at("approvers")
            problem = f"{handle} is an agent; an approver must be a role with `kind: human`"
            directory.report.add(location, f"{path}[{index}]", problem)
        elif handle:
            handles.append(handle)
    return tuple(dict.fromkeys(handles))


def _entries(settings: ApprovalSettings) -> dict[str, object]:
    """Return the settings by name, for comparing two revisions of the company file."""
    others = structs.asdict(settings)
    return {**labelled("approvers of")(others.pop("approvers")), **others}


SECTION: Final = CompanySection(
    tables={
        "company": APPROVAL_KEYS,
        "unit": {"approvers": approvers_key("the outer unit's or the company's")},
        "role": {"approvers": approvers_key("the unit's or the company's")},
        **APPROVAL_SECTIONS,
    },
    fields={"approvals": Field(read_approvals, _entries)},
)
