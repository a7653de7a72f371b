"""Finds out, without importing them, whether the packages of a provider are installed."""

from importlib.util import find_spec
from typing import Final

from crewlet.agents.models.reply import ModelError
from crewlet.common.extras import extra_command, install_command

_MODULES: Final = {"anthropic": "anthropic", "gemini": "google.genai"}


def missing_package(provider: str) -> str:
    """Say what the provider lacks and how to install it; empty if nothing is known to lack."""
    if _is_installed(_MODULES.get(provider, "any_llm")):
        return ""
    fix = f"install it with `{extra_command('agents')}`"
    return f"the provider {provider} needs the extra `agents`, which is not installed; {fix}"


def not_installed(provider: str, module: str) -> ModelError:
    """Return the error for a provider whose client could not import `module`."""
    command = install_command(f"any-llm-sdk[{provider}]")
    if provider in _MODULES or module in ("any_llm", "anthropic"):
        command = extra_command("agents")
    reason = f"a package of the provider {provider} is not installed"
    return ModelError("setup", reason, f"install it with `{command}` and restart the node")


def _is_installed(module: str) -> bool:
    try:
        return find_spec(module) is not None
    except ImportError:  # its parent package is missing
        return False
