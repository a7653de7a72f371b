"""Silences the logs of a simulated fleet, which is expected to fail all the time."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

import structlog


def _dropped(*_: object) -> dict[str, object]:
    raise structlog.DropEvent


@contextmanager
def quiet() -> Iterator[None]:
    """Log nothing inside the block, and restore the configuration afterwards."""
    before = structlog.get_config()
    was_configured = structlog.is_configured()
    level = logging.root.manager.disable
    structlog.configure(
        processors=[_dropped],
        wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL),
        cache_logger_on_first_use=False,
    )
    logging.disable(logging.CRITICAL)
    try:
        yield
    finally:
        if was_configured:
            structlog.configure(**before)
        else:  # a node logs through `logging` only while structlog counts as unconfigured
            structlog.reset_defaults()
            structlog.get_config()["processors"][:] = before["processors"]
        logging.disable(level)
