"""`search`: the model with which pages and work items are found by meaning."""

from importlib.util import find_spec
from typing import Final

from msgspec import Struct

from crewlet.common.extras import extra_command
from crewlet.company.key import Key
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field
from crewlet.company.sections.directory import Directory
from crewlet.company.sections.endpoint import BASE_URL, OPENAI, ModelEndpoint, check_access
from crewlet.company.sections.models import ModelSpec, Price

LOCAL_MIN_SIMILARITY: Final = 0.35
"""With the local model, this passed 1 to 7 % of off-topic queries on three English sets."""

_LOCAL_MODULES: Final = ("numpy", "onnxruntime", "tokenizers", "huggingface_hub")


class Embeddings(Struct, frozen=True):
    """How search finds by meaning. `model` is an endpoint's, or None for the built-in one."""

    model: ModelSpec | None = None
    min_similarity: float = LOCAL_MIN_SIMILARITY


SEARCH: Final = {
    "embeddings": Key(
        shape="table",
        of="embeddings",
        choices=("local", "none"),
        example="local",
        about="The model that finds by meaning: the built-in one, or an endpoint's.",
    ),
    "min_similarity": Key(
        shape="number",
        default=f"{LOCAL_MIN_SIMILARITY} for `local`",
        minimum=0,
        maximum=1,
        example="0.4",
        about="Similarity that a hit without any of the words needs; required for an endpoint.",
    ),
}

EMBEDDINGS: Final = {
    "openai": Key(
        required=True,
        example="text-embedding-3-small",
        about="An embedding model behind an OpenAI-compatible endpoint.",
    ),
    "base_url": Key(
        default=BASE_URL,
        example="http://127.0.0.1:11434/v1",
        about="Base URL of the endpoint; `/embeddings` is appended.",
    ),
    "key": OPENAI["key"],
    "price": Key(
        shape="number",
        default="from genai-prices",
        minimum=0,
        maximum=100_000,
        example="0.02",
        about="USD for a million tokens.",
    ),
}


def missing_extra(embeddings: Embeddings) -> str:
    """Say how to install what these embeddings lack on this machine; empty if nothing."""
    # An endpoint needs only the first of the modules, numpy.
    if all(map(find_spec, _LOCAL_MODULES[: 1 if embeddings.model else None])):
        return ""
    return f"the extra `search` is missing; install it with `{extra_command('search')}`"


def read_embeddings(record: SectionValues, directory: Directory) -> Embeddings | None:
    """Return the company's embeddings, or None if search uses only words."""
    search = record.block("search")
    report = directory.report
    model = None
    if (table := search.record("embeddings")) is not None:
        check_access(table, report)
        endpoint = table.onto(ModelEndpoint(model=table.line("openai")))
        price = Price(table.number("price", 0), 0) if table.has("price") else None
        model = ModelSpec(name="embeddings", endpoint=endpoint, price=price, context_tokens=0)
        if not search.has("min_similarity"):
            problem = "the key 'min_similarity' is missing; each model has its own scale, try 0.4"
            report.add(search.location, search.path, problem)
    elif search.line("embeddings") != "local":
        return None
    embeddings = Embeddings(model, search.number("min_similarity", LOCAL_MIN_SIMILARITY))
    if missing := missing_extra(embeddings):
        report.warn(*search.at("embeddings"), f"search uses only words here, because {missing}")
    return embeddings


SECTION: Final = CompanySection(
    tables={
        "company": {
            "search": Key(shape="table", of="search", about="How pages and work items are found.")
        },
        "search": SEARCH,
        "embeddings": EMBEDDINGS,
    },
    fields={"embeddings": Field(read_embeddings)},
)
