"""`artifacts`, which turns on artifacts and artifact data, and who gets their tools."""

from collections.abc import Mapping
from typing import Final

from crewlet.company.key import Key
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field, labelled
from crewlet.company.sections.directory import Directory
from crewlet.company.sections.tool_settings import CHOICES, PRIVATE

ARTIFACTS_KEY: Final = Key(
    shape="flag",
    default="false",
    example="true",
    about="Let agents and people publish files, and share tables.",
)

TOOLS_KEY: Final = Key(
    default="the outer level's, else private",
    choices=CHOICES,
    example="read",
    about="Like `page_tools`, for `artifact_*` and `data_*`.",
)


def _read_switch(record: SectionValues, directory: Directory) -> bool:
    return record.values.get("artifacts") is True


def _read_tools(record: SectionValues, directory: Directory) -> Mapping[str, str]:
    settings = directory.inherited(record, "artifact_tools")
    return {handle: setting for handle, setting in settings.items() if setting != PRIVATE}


SECTION: Final = CompanySection(
    tables={"company": {"artifacts": ARTIFACTS_KEY}},
    inherited={"artifact_tools": TOOLS_KEY},
    fields={
        "artifacts": Field(_read_switch),
        "artifact_tools": Field(_read_tools, labelled("artifact_tools of")),
    },
)
