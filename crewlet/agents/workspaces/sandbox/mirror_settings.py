"""Tells the tools in a sandbox about the user's package mirrors."""

from contextlib import suppress
from pathlib import Path

from crewlet.agents.workspaces.sandbox.mirrors import UserMirrors
from crewlet.common import disk, network


def use_mirrors(home: Path) -> dict[str, str]:
    """Write the mirrors' settings into the sandbox's `home`, and return its variables.

    If the node's gateway must answer for an HTTPS mirror, the sandbox also trusts its authority.
    """
    found = UserMirrors()
    variables = dict(found.variables)
    plain = [one for one in found.mirrors if one.url.startswith("http:")]
    if plain:
        variables["PIP_TRUSTED_HOST"] = " ".join(one.inner_url.split("/")[2] for one in plain)
    if any(one.is_relayed for one in found.mirrors if one not in plain):
        from crewlet.agents.workspaces.sandbox.authority import (
            certificate,  # it imports cryptography
        )

        file = home / ".crewlet-authorities.pem"
        _replace(file, network.authorities() + certificate())
        variables |= dict.fromkeys((*network.TRUST_FILES, "npm_config_cafile"), str(file))
    if found.npmrc:  # variables would outrank the repository's own file
        _replace(home / ".npmrc", "\n".join([*found.npmrc, ""]).encode())
    return variables


def _replace(path: Path, content: bytes) -> None:
    """Replace the file. A link that a turn left there is not followed, and a folder stays."""
    with suppress(IsADirectoryError), disk.replacing(path, durable=False) as file:
        file.write(content)
