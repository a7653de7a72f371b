"""`agent`: the handler that uses the company's `models`."""

from typing import Final

from msgspec import Struct

from crewlet.company.key import Key
from crewlet.company.problems import Report, nearest, shown
from crewlet.company.reader import SectionValues
from crewlet.company.section import levels

DEFAULT_ROUNDS: Final = 40


class AgentSpec(Struct, frozen=True, kw_only=True):
    """The models of an agent, in the order of fallback, and the limits of one turn.

    `models` holds names from the company's `models`. A limit of 0 is not set.
    """

    models: tuple[str, ...]
    system: str = ""
    rounds: int = 0
    max_tokens: int = 0
    max_cost_usd: float = 0.0
    subagents: int = 0


AGENT: Final = {
    "models": Key(
        shape="lines",
        required=True,
        example="[main, spare]",
        about="Names from the company's `models`; the next is asked if one is unavailable.",
    ),
    "system": Key(
        shape="text",
        example="Answer in German",
        about="Text placed at the start of the system prompt.",
    ),
    "rounds": Key(
        shape="integer",
        default=f"the first model's, or {DEFAULT_ROUNDS}",
        minimum=1,
        maximum=1000,
        example="20",
        about="Maximum number of model answers in one turn.",
    ),
    "max_tokens": Key(
        shape="integer",
        default="no limit",
        minimum=1,
        maximum=1_000_000_000,
        example="500000",
        about="Input and output tokens of all rounds, after which a turn ends. "
        "No amount fits all work; `rounds` and the budgets still apply.",
    ),
    "max_cost_usd": Key(
        shape="number",
        default="no limit",
        minimum=0.0001,
        maximum=100_000,
        example="2",
        about="Cost of all rounds in US dollars, after which a turn ends. "
        "No amount fits all work; `rounds` and the budgets still apply.",
    ),
    "subagents": Key(
        shape="integer",
        default="0",
        minimum=0,
        maximum=8,
        example="4",
        about="Offers `delegate`, which runs up to this many reading tasks side by side.",
    ),
}


def read_agent(record: SectionValues, report: Report) -> AgentSpec:
    models = record.lines("models")
    if not models and "models" in record.values:
        report.add(*record.at("models"), "the list is empty; name one of the company's `models`")
    return record.onto(AgentSpec(models=()), models=tuple(dict.fromkeys(models)))


def check_agent_models(company: SectionValues, report: Report) -> None:
    """Report each name in an `agent.models` that the company's `models` lacks."""
    known = company.named("models")
    for record, _ in levels(company):
        agent = record.block("handler").block("agent")
        for name in agent.lines("models"):
            if name not in known:
                hint = nearest(name, known) or "; define it under `models:`"
                report.add(*agent.at("models"), f"no model is called {shown(name)}{hint}")
