"""Builds the handler of each agent seat of a company."""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import structlog

from crewlet.agents.build import build_handler, wrap
from crewlet.agents.handlers.overdue import OverdueCalls
from crewlet.agents.secrets import note_variables, secrets_of, use_env_file
from crewlet.common import redaction
from crewlet.company import Company, HandlerSpec, Seat
from crewlet.errors import ConfigError
from crewlet.turns.contract.handler import Handler
from crewlet.turns.pending import SeatHandler
from crewlet.turns.running import TurnRegistry

TURN_TIMEOUT_S: Final = 1800.0
"""Timeout of a handler that is passed as `Node(turn=...)`: the ack window of a mailbox."""

log = structlog.get_logger(__name__)


class SeatHandlers:
    """The handlers that run the turns of one company's agent seats.

    They are built once for each company. One invalid handler raises ConfigError for the whole
    company. `turn` is the function that an embedding program gave to `Node`, if any.
    """

    def __init__(
        self,
        company: Company,
        turn: Callable[..., Any] | None,
        turns: TurnRegistry,
        overdue_calls: OverdueCalls,
        folder: Path | None,
    ) -> None:
        self._company = company
        self._turn = turn
        self._turns = turns
        self._overdue_calls = overdue_calls
        self._folder = folder
        note_variables(company)
        self._secrets = use_env_file(company, folder) if folder else secrets_of(company, os.environ)
        redaction.register(self._secrets)
        self._agents = {seat.handle: seat for seat in company.agents()}
        self._shared: dict[tuple[object, ...], Handler] = {}
        self._handlers = {handle: self._build(seat) for handle, seat in self._agents.items()}

    def get(self, handle: str) -> SeatHandler | None:
        """Return the seat's handler and turn timeout; None if the company has no such agent."""
        seat = self._agents.get(handle)
        if seat is None:
            return None
        spec = self._spec_of(seat)
        timeout_s = TURN_TIMEOUT_S if spec is None else spec.timeout_s
        runs_model = spec is not None and bool(spec.openai or spec.agent)
        return SeatHandler(seat, self._handlers[handle], timeout_s, runs_model)

    def hold_connections(self) -> None:
        """Keep the connections to models open between turns, until `release_connections`."""
        for connections in self._model_connections():
            connections.hold()

    async def release_connections(self) -> None:
        """Close the connections to models. A turn that still runs keeps its own until it ends."""
        await asyncio.gather(*(connections.release() for connections in self._model_connections()))

    def _model_connections(self) -> set[Any]:
        """Return the connections to models of all handlers that have any."""
        return {getattr(one, "model_connections", None) for one in self._handlers.values()} - {None}

    def _build(self, seat: Seat) -> Handler | None:
        """Return the seat's handler, or None if it has none. Raises ConfigError."""
        spec = self._spec_of(seat)
        overdue = self._turns.overdue
        if spec is None and self._turn is not None:
            return wrap(self._turn, TURN_TIMEOUT_S, on_overdue=overdue, strays=self._overdue_calls)
        if spec is None:
            log.warning("seat_without_handler", seat=seat.handle)
            return None
        # Building a function or command reads files, so seats with the same one share it.
        key = (spec.python, spec.command, spec.agent, spec.program, spec.timeout_s)
        if spec.openai is None and key in self._shared:
            return self._shared[key]
        try:
            handler = self._shared[key] = build_handler(
                spec,
                on_overdue=overdue,
                folder=self._folder,
                secrets=self._secrets,
                strays=self._overdue_calls,
                models=self._company.models,
            )
        except ConfigError as error:
            line = f" (line {seat.line})" if seat.line else ""
            raise ConfigError(f"seat {seat.handle}{line}: {error}") from error
        return handler

    def _spec_of(self, seat: Seat) -> HandlerSpec | None:
        """Return the company file's handler for the seat, or None if the file's does not apply.

        The seat's own handler comes first, then `Node(turn=...)`, and then the company's.
        """
        if seat.handler is None and self._turn is not None:
            return None
        return self._company.handler_of(seat)
