"""`learning` and `auxiliary_model`: what a seat learns beside its lessons, and with which model."""

from typing import Final

from msgspec import Struct

from crewlet.company.key import Key
from crewlet.company.problems import nearest, shown
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field, labelled, levels
from crewlet.company.sections.directory import Directory

MAX_PER_DAY: Final = 20


class Learning(Struct, frozen=True, kw_only=True):
    """The key `learning` of one seat."""

    review: bool = True
    reflect: bool = False
    max_per_day: int = MAX_PER_DAY
    prefetch: bool = True


LEARNING: Final = {
    "review": Key(
        shape="flag",
        default="true",
        example="false",
        about="Whether a lesson waits for a person if its turn read text that no person wrote.",
    ),
    "reflect": Key(
        shape="flag",
        default="false",
        example="true",
        about="Whether `auxiliary_model` derives a lesson from a correction or a failure.",
    ),
    "max_per_day": Key(
        shape="integer",
        default=str(MAX_PER_DAY),
        minimum=1,
        maximum=1000,
        example="50",
        about="Maximum number of a seat's requests for reflection in a day.",
    ),
    "prefetch": Key(
        shape="flag",
        default="true",
        example="false",
        about="Whether a turn starts with the pages that match its events.",
    ),
}

_KEYS: Final = {
    "learning": Key(
        shape="table", of="learning", about="Gives a seat with `memory` episodes and reflection."
    ),
    "auxiliary_model": Key(
        default="the outer level's",
        example="small",
        about="A name from `models`: the model for reflection and for summaries.",
    ),
}


def read_learning(record: SectionValues, directory: Directory) -> dict[str, Learning]:
    """Return the settings of the agents that have the key. Inner levels override single keys."""
    by_handle: dict[str, Learning] = directory.inherited(
        record, "learning", lambda level, outer: level.block("learning").onto(outer or Learning())
    )
    models = directory.inherited(record, "auxiliary_model")
    if lacking := [
        handle for handle, one in by_handle.items() if one.reflect and handle not in models
    ]:
        block = next(one for one in _blocks(record) if one.flag("reflect"))
        fix = "set `auxiliary_model` to the name of a cheap model in `models`"
        directory.report.add(*block.at("reflect"), f"{lacking[0]} has no model to reflect; {fix}")
    for block in _blocks(record) if record.has("integrations") else ():
        if not block.flag("review", True):
            doubt = "a stranger's text that a colleague passes on can become a lesson unseen"
            directory.report.warn(*block.at("review"), doubt)
    return by_handle


def _blocks(record: SectionValues) -> list[SectionValues]:
    return [level.block("learning") for level, _ in levels(record)]


def read_auxiliary_models(record: SectionValues, directory: Directory) -> dict[str, str]:
    """Return the name of each agent's auxiliary model, by handle."""
    known = record.named("models")
    for level, _ in levels(record):
        if (name := level.line("auxiliary_model")) and name not in known:
            hint = nearest(name, known) or "; define it under `models:`"
            problem = f"no model is called {shown(name)}{hint}"
            directory.report.add(*level.at("auxiliary_model"), problem)
    return directory.inherited(record, "auxiliary_model")


SECTION: Final = CompanySection(
    inherited=_KEYS,
    tables={"learning": LEARNING},
    fields={
        "learning": Field(read_learning, labelled("learning of")),
        "auxiliary_models": Field(read_auxiliary_models, labelled("auxiliary model of")),
    },
)
