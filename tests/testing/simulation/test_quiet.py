"""A simulation leaves the host's logging as it was."""

import pytest
import structlog

from crewlet.testing.simulated.quiet import quiet


@pytest.mark.parametrize("is_configured", [False, True])
def test_structlog_is_configured_afterwards_only_if_it_was_before(is_configured, monkeypatch):
    monkeypatch.setattr(structlog._config._CONFIG, "is_configured", is_configured)
    before = structlog.get_config()
    with quiet():
        assert structlog.get_config() != before
    assert (structlog.is_configured(), structlog.get_config()) == (is_configured, before)
