"""`openai`: an OpenAI-compatible model endpoint."""

import re
from typing import Final, Literal

import msgspec
from msgspec import Struct, structs

from crewlet.company.key import Key
from crewlet.company.model_names import CURRENT, family_of, retired_on, thinks_by_default
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.scalars import url_fault
from crewlet.company.secret import Secret

BASE_URL: Final = "https://api.openai.com/v1"
REQUEST_TIMEOUT_S: Final = 120.0
REASONING_TIMEOUT_S: Final = 600.0
DEFAULT_ROUNDS: Final = 8

OWN_FIELDS: Final = ("model", "messages", "input", "tools", "stream")
"""Fields of a request that `extra_body` cannot set."""


class ModelEndpoint(Struct, frozen=True, kw_only=True):
    """A model, and the endpoint that serves it.

    - `key` is the API key. Without one, requests carry no credentials.
    - `request_timeout_s` limits how long the server may be silent during a request.
    - `rounds` limits the model requests of one turn.
    - `extra_body` has further fields for each request, as the text of a JSON object, or is empty.
    - `assumed` is the family of a model whose name shows none, if its platform serves only one.
    """

    model: str
    base_url: str = BASE_URL
    key: Secret | None = None
    system: str = ""
    temperature: float | None = None
    request_timeout_s: float = REQUEST_TIMEOUT_S
    rounds: int = DEFAULT_ROUNDS
    api: Literal["chat", "responses"] = "chat"
    tools: bool = True
    reasoning_effort: str = ""
    max_completion_tokens: int | None = None
    extra_body: str = ""
    stream: bool = True
    whole_reasons: tuple[str, ...] = ()
    assumed: str = ""

    @property
    def family(self) -> tuple[str, tuple[int, int]]:
        return family_of(self.model, self.assumed)

    @property
    def thinks(self) -> bool:
        return bool(self.reasoning_effort) or thinks_by_default(self.model, self.assumed)


OPENAI: Final = {
    "base_url": Key(
        default=BASE_URL,
        example="http://127.0.0.1:11434/v1",
        about="Base URL of the endpoint; `/chat/completions` or `/responses` is appended.",
    ),
    "model": Key(required=True, example=CURRENT["openai"], about="The model's name."),
    "key": Key(
        shape="secret",
        example="${OPENAI_API_KEY}",
        about="The API key; must come from an environment variable.",
    ),
    "system": Key(
        shape="text",
        example="Answer in German",
        about="Text placed at the start of the system prompt.",
    ),
    "temperature": Key(
        shape="number",
        default="the model's",
        minimum=0,
        maximum=2,
        example="1",
        about="Sampling temperature; left out, with a warning, for Claude and a GPT that reasons.",
    ),
    "api": Key(
        default="chat; responses for OpenAI's gpt-5.6 and later",
        choices=("chat", "responses"),
        example="responses",
        about="The API of the endpoint: chat completions or Responses.",
    ),
    "tools": Key(
        shape="flag",
        default="true",
        example="false",
        about="Whether the model gets tools; without them it cannot ask colleagues.",
    ),
    "reasoning_effort": Key(
        default="the model's",
        example="low",
        about="How much a reasoning model thinks, in the vendor's word.",
    ),
    "max_completion_tokens": Key(
        shape="integer",
        default="the model's",
        minimum=1,
        maximum=10_000_000,
        example="4000",
        about="Maximum tokens of one answer, including its reasoning.",
    ),
    "stream": Key(
        shape="flag",
        default="true",
        example="false",
        about="Whether answers are requested as a stream.",
    ),
    "whole_reasons": Key(
        shape="lines",
        example="[normal]",
        about="The server's own finish reasons for a whole answer, beyond the known ones.",
    ),
    "extra_body": Key(
        shape="text",
        example="""'{"top_p": 0.9}'""",
        about="A JSON object, in quotes, with further fields of each request; null removes one.",
    ),
    "request_timeout_s": Key(
        shape="number",
        default=f"{REQUEST_TIMEOUT_S:g}; {REASONING_TIMEOUT_S:g} for a reasoning model",
        minimum=0.01,
        maximum=1800,
        example="60",
        about="Seconds to wait for an answer, or for the next piece of its stream.",
    ),
    "rounds": Key(
        shape="integer",
        default=str(DEFAULT_ROUNDS),
        minimum=1,
        maximum=100,
        example="20",
        about="Maximum number of model requests in one turn.",
    ),
}


_KEY: Final = re.compile(r"[!-~]+")


def read_endpoint(
    record: SectionValues, report: Report, key: str = "model", assumed: str = ""
) -> ModelEndpoint:
    """Read a model and its endpoint, and warn of a retired model. `key` names the model.

    The defaults of `request_timeout_s` and `api` depend on the model.
    """
    check_access(record, report)
    model = record.line(key)
    if (day := retired_on(model)) and not record.has("base_url"):
        current = ", ".join(CURRENT.values())
        report.warn(*record.at(key), f"the vendor ends {model} by {day}; current are {current}")
    thinks = record.has("reasoning_effort") or thinks_by_default(model, assumed)
    timeout_s = REASONING_TIMEOUT_S if thinks else REQUEST_TIMEOUT_S
    defaults = ModelEndpoint(model=model, request_timeout_s=timeout_s, assumed=assumed)
    endpoint = record.onto(defaults, extra_body=_extra_body(record, report))
    if endpoint.temperature not in (None, 1) and _is_reasoning_gpt(endpoint):
        endpoint = without_temperature(endpoint, record, report, "while it reasons")
    if record.has("api") or not _needs_responses(endpoint):
        return endpoint
    return structs.replace(endpoint, api="responses")


def without_temperature(
    endpoint: ModelEndpoint, record: SectionValues, report: Report, when: str
) -> ModelEndpoint:
    """Drop a `temperature` for which the vendor would refuse each request, and warn of that."""
    problem = f"{endpoint.model} refuses `temperature` {when}, so it is not sent; leave it out"
    report.warn(*record.at("temperature"), problem)
    return structs.replace(endpoint, temperature=None)


def _is_reasoning_gpt(endpoint: ModelEndpoint) -> bool:
    """Whether OpenAI itself serves a GPT that reasons. From gpt-5.5 on, that is the default."""
    family, version = endpoint.family
    if family != "gpt" or endpoint.base_url.rstrip("/") != BASE_URL:
        return False
    effort = endpoint.reasoning_effort
    return effort != "none" and version >= ((5, 0) if effort else (5, 5))


def _needs_responses(endpoint: ModelEndpoint) -> bool:
    """Whether to use the Responses API: from gpt-5.6 on, OpenAI's chat API refuses tools while the
    model reasons."""
    family, version = endpoint.family
    is_new = family == "gpt" and version >= (5, 6) and endpoint.base_url.rstrip("/") == BASE_URL
    return is_new and endpoint.tools and endpoint.reasoning_effort != "none"


def check_access(record: SectionValues, report: Report) -> None:
    """Report the faults of `base_url` and `key`."""
    url = record.line("base_url")
    key = record.secret("key")
    if url and (fault := url_fault(url, BASE_URL)):
        report.add(*record.at("base_url"), f"{record.written('base_url')} {fault}")
    if key is not None and _KEY.fullmatch(key.reveal()) is None:
        report.add(*record.at("key"), "the API key must be printable ASCII without spaces")


def _extra_body(record: SectionValues, report: Report) -> str:
    text = record.line("extra_body").strip()
    try:
        fields = msgspec.json.decode(text or "{}", type=dict[str, object])
    except msgspec.MsgspecError, UnicodeError, RecursionError:
        example = """'{"top_p": 0.9}'"""
        report.add(*record.at("extra_body"), f"a JSON object is needed here, such as {example}")
        return ""
    if taken := [name for name in OWN_FIELDS if name in fields]:
        report.add(*record.at("extra_body"), f"crewlet sets `{taken[0]}` itself; leave it out")
    return text
