"""`dead_letters` and `notification_*`: how messages reach the seats."""

from typing import Final

from actors.delivery import MAX_BATCH, MAX_LINGER_S
from crewlet.company.key import Key
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field
from crewlet.company.sections.directory import Directory

_COMPANY: Final = {
    "dead_letters": Key(
        shape="table", of="dead_letters", about="The seat that is told about dead letters."
    ),
    "notification_coalesce_window_seconds": Key(
        shape="number",
        default="0",
        minimum=0,
        maximum=MAX_LINGER_S,
        example="2.5",
        about="Seconds to wait for more messages after the first message of a batch.",
    ),
    "notification_coalesce_max_batch": Key(
        shape="integer",
        default="20",
        minimum=1,
        maximum=MAX_BATCH,
        example="50",
        about="Maximum number of messages in a batch.",
    ),
    "notification_rate_limit": Key(
        shape="integer",
        default="0",
        minimum=0,
        maximum=1_000_000,
        example="100",
        about="Notifications per seat and second; the rest is skipped. 0 means no limit. "
        "That is the default, because a limit loses messages.",
    ),
}


_DEAD_LETTERS: Final = {
    "to": Key(
        required=True,
        example="triage",
        about="Handle or name of the agent that gets one task for each dead letter.",
    ),
}


def _dead_letters_to(record: SectionValues, directory: Directory) -> str:
    section = record.block("dead_letters")
    if not section.line("to"):
        return ""
    handle = directory.handle(section.line("to"), section, "to")
    if handle and not directory.by_handle[handle].is_agent:
        problem = f"{handle} is a human seat, which runs no turns; name an agent"
        directory.report.add(*section.at("to"), problem)
    return handle


SECTION: Final = CompanySection(
    tables={"company": _COMPANY, "dead_letters": _DEAD_LETTERS},
    fields={"dead_letters_to": Field(_dead_letters_to)},
)
