"""The model requests and tool calls of a turn, and their totals, as events record them."""

from collections.abc import Iterable
from datetime import datetime
from typing import Annotated

from msgspec import Meta, Struct, structs

from crewlet.common.wording import guess_note

type Count = Annotated[int, Meta(ge=0, le=10**12)]
type Amount = Annotated[float, Meta(ge=0, le=1e12)]
type Name = Annotated[str, Meta(max_length=200)]


class Round(Struct, frozen=True, kw_only=True):
    """One model request. `input_tokens` includes the cached tokens and those written to the cache.

    `stop_reason` is end, tool_use, max_tokens or refusal; a failed request has an `error_kind`.
    `cost_usd` is None if the price is unknown. `estimated`: the provider reported no token counts.
    `provider` is that of the model in the company file, such as `openai` or `bedrock`.
    `guessed`: the model has no known price, so `cost_usd` is at another model's or a default one.
    """

    model: Name = ""
    provider_key: Name = ""
    """The model's name under `models` in the company file, such as `main`."""
    started_at: datetime | None = None
    ms: Amount = 0.0
    input_tokens: Count = 0
    output_tokens: Count = 0
    cached_tokens: Count = 0
    cache_write_tokens: Count = 0
    cost_usd: Amount | None = None
    stop_reason: Name = ""
    error_kind: Name = ""
    estimated: bool = False
    provider: Name = ""
    guessed: bool = False

    @property
    def tokens(self) -> int:
        return self.input_tokens + self.output_tokens


def summed_by_model(rounds: Iterable[Round]) -> tuple[Round, ...]:
    """Return one round for each model, with the tokens and the cost of all its rounds.

    A model's rounds of unknown cost are summed apart from its others.
    """
    sums: dict[tuple[str, bool], Round] = {}
    added = ("ms", "input_tokens", "output_tokens", "cached_tokens", "cache_write_tokens")
    for one in rounds:
        key = one.model, one.cost_usd is None
        so_far = sums.get(key) or Round()
        sums[key] = structs.replace(
            one,
            **{name: getattr(so_far, name) + getattr(one, name) for name in added},
            cost_usd=None if one.cost_usd is None else one.cost_usd + (so_far.cost_usd or 0.0),
            estimated=so_far.estimated or one.estimated,
            guessed=so_far.guessed or one.guessed,
        )
    return tuple(sums.values())


class ToolUse(Struct, frozen=True, kw_only=True):
    """One tool call, without its arguments and result. `round` counts the rounds before it."""

    name: Name
    started_at: datetime | None = None
    ms: Amount = 0.0
    failed: bool = False
    round: Count = 0


class Refusal(Struct, frozen=True):
    """Why a model declined. `category` is the vendor's word, or empty."""

    category: str = ""
    explanation: str = ""


class Spend(Struct, frozen=True, kw_only=True):
    """Totals of rounds and tool calls. `cost_usd` leaves out the `unpriced_rounds`.

    It includes the `guessed_rounds`, whose price is a guess.
    """

    rounds: int = 0
    tool_calls: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    cached_tokens: int = 0
    cost_usd: float = 0.0
    unpriced_rounds: int = 0
    guessed_rounds: int = 0

    @staticmethod
    def of(rounds: Iterable[Round], tool_calls: int = 0) -> Spend:
        rounds = tuple(rounds)
        return Spend(
            rounds=len(rounds),
            tool_calls=tool_calls,
            input_tokens=sum(one.input_tokens for one in rounds),
            output_tokens=sum(one.output_tokens for one in rounds),
            cached_tokens=sum(one.cached_tokens for one in rounds),
            cost_usd=round(sum((one.cost_usd or 0.0 for one in rounds), 0.0), 9),
            unpriced_rounds=sum(one.cost_usd is None and one.tokens > 0 for one in rounds),
            guessed_rounds=sum(one.guessed for one in rounds),
        )

    @property
    def tokens(self) -> int:
        return self.input_tokens + self.output_tokens

    def __str__(self) -> str:
        """For example `2 rounds, 1 tool call, 2,040 tokens, 0.0066 USD`; zeros are left out."""
        counts = (("round", self.rounds), ("tool call", self.tool_calls), ("token", self.tokens))
        parts = [f"{n:,} {noun}{'' if n == 1 else 's'}" for noun, n in counts if n]
        if self.cost_usd:
            least = "at least " if self.unpriced_rounds else ""
            parts.append(f"{least}{self.cost_usd:.4f} USD{guess_note(self.guessed_rounds > 0)}")
        elif self.unpriced_rounds:
            parts.append("price unknown")
        return ", ".join(parts)


def total(spends: Iterable[Spend | None]) -> Spend:
    """Add up the spends, of which None counts as nothing."""
    columns = zip(*(structs.astuple(spend) for spend in spends if spend is not None), strict=True)
    spend = Spend(**dict(zip(Spend.__struct_fields__, map(sum, columns), strict=False)))
    return structs.replace(spend, cost_usd=round(spend.cost_usd, 9))
