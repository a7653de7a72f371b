"""Sorts a shell's variables into those that a service gets, and those that it will miss."""

import os
import re
from typing import Final

from crewlet.agents.processes.environment import absolute_path, child_environment
from crewlet.agents.workspaces.sandbox import toolchains
from crewlet.common import network
from crewlet.company import env_file

_SETTING: Final = re.compile(
    r"SSH_AUTH_SOCK|GIT_(SSH|SSL|LFS|PROXY)\w*|GIT_CONFIG_(GLOBAL|SYSTEM|NOSYSTEM)|GIT_EXEC_PATH"
    r"|XDG_(CONFIG|CACHE|DATA|STATE)_HOME|PYTHONPATH|LD_LIBRARY_PATH|DEVELOPER_DIR"
    r"|CREWLET_(NODE_ID|NATS_SERVER|EVENT_LOOP)|(DOCKER|CONTAINERS?|HF|OMP|OTEL)_\w+"
    r"|(ANTHROPIC|OPENAI|AZURE|GOOGLE|VERTEXAI|AWS)_\w*"
    r"(URL\w*|BASE|ENDPOINT|RESOURCE|PROJECT|LOCATION|REGION|PROFILE|VERSION|FILE)"
)
"""What the node's git, Python, container engine, telemetry and model clients read."""

_MAY_BE_SECRET: Final = re.compile(r"KEY|TOKEN|SECRET|PASS|HEADERS|AUTH_CONFIG")

_SESSION_VARIABLE: Final = re.compile(
    r"HOME|USER|LOGNAME|SHELL|TMPDIR|(OLD)?PWD|SHLVL|PS\d|_.*|I?TERM(_\w+)?|\w*(COLOR|DISPLAY)\w*"
    r"|(DBUS|XPC|TMUX|WSL|LESS|HIST|VIRTUAL_ENV)\w*|XDG_\w+(?<!_HOME)|SSH_(CLIENT|CONNECTION|TTY)"
    r"|EDITOR|VISUAL|PAGER|CREWLET_DATA"
)
"""Variables that the service manager sets itself, or that matter only in a terminal."""


def carried() -> dict[str, str]:
    """Return the shell's variables to write into the service's file, with absolute paths.

    API keys and tokens are left out: they belong in `.env`.
    """
    listed = {*child_environment("basic"), *toolchains.VARIABLES}
    variables = {
        name: value for name, value in _lasting().items() if name in listed or _is_setting(name)
    }
    for name in variables.keys() & {*network.TRUST_VARIABLES, "PYTHONPATH"}:
        variables[name] = os.pathsep.join(map(os.path.abspath, variables[name].split(os.pathsep)))
    return variables | {"PATH": absolute_path()}


def left_out() -> list[str]:
    """Return the names of the shell's variables that a service will not get.

    The user is told of them, because their own handler or tool may read any.
    """
    return sorted(_lasting().keys() - carried().keys())


def _is_setting(name: str) -> bool:
    return bool(_SETTING.fullmatch(name)) and not _MAY_BE_SECRET.search(name)


def _lasting() -> dict[str, str]:
    """Return the shell's variables, except those that belong to this terminal or login.

    A path with `com.apple.launchd` is a socket of this login, such as the SSH agent's. launchd
    gives its jobs the current one by itself.
    """
    return {
        name: value
        for name, value in sorted(env_file.inherited().items())
        if value and not _SESSION_VARIABLE.fullmatch(name) and "/com.apple.launchd." not in value
    }
