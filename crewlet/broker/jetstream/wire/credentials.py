"""Builds the address of an external server from the settings and the files that they name."""

import importlib.util
import re
import ssl
from pathlib import Path
from typing import Final

from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.settings import StreamSettings, check_pem, check_private, read_private, servers
from crewlet.common.extras import extra_command
from crewlet.errors import ConfigError

_SEED: Final = re.compile(r"\bSU[A-Z2-7]{56}\b")
"""The private key of a NATS user, in the nkey encoding."""
_JWT: Final = re.compile(r"\beyJ[\w-]+\.[\w-]+\.[\w-]+")


def address_of(settings: StreamSettings, name: str) -> Address:
    """Return the address for `type: nats`, with the credentials from the files that it names.

    `name` names the connection. Raises ConfigError, without a secret, if a file is unusable.
    """
    seed, jwt = _nkey(settings)
    password = None
    if settings.password_file:
        password = read_private(Path(settings.password_file), "stream.password_file")
    return Address(
        tuple(servers(settings.url)),
        name=name,
        user=settings.user or None,
        password=password,
        domain=settings.domain,
        seed=seed,
        jwt=jwt,
        tls=_tls(settings),
        handshake_first=settings.tls_handshake_first,
    )


def _nkey(settings: StreamSettings) -> tuple[str, str]:
    """The user's seed and JWT; empty where the settings name none."""
    file = settings.creds_file or settings.nkey_file
    if not file:
        return "", ""
    key = "stream.creds_file" if settings.creds_file else "stream.nkey_file"
    if importlib.util.find_spec("nkeys") is None:
        raise ConfigError(f"{key} needs the package nkeys: {extra_command('nkeys')}")
    text = read_private(Path(file), key)
    seed = _SEED.search(text)
    jwt = _JWT.search(text)
    if seed is None:
        raise ConfigError(f"{key} {file} has no user seed: 58 characters that begin with SU")
    if settings.creds_file and jwt is None:
        raise ConfigError(f"{key} {file} has no JWT: name a file with only a seed as nkey_file")
    if settings.nkey_file and jwt is not None:
        raise ConfigError(f"{key} {file} has a JWT: name it as creds_file")
    return seed[0], jwt[0] if jwt else ""


def _tls(settings: StreamSettings) -> ssl.SSLContext | None:
    """Return the TLS context, or None if the settings name no TLS file.

    With `tls_ca`, only that authority is trusted; otherwise those of the system are.
    """
    ca = settings.tls_ca
    cert = settings.tls_cert
    key = settings.tls_key
    if not ca and not cert:
        return None
    for name, file in (("tls_ca", ca), ("tls_cert", cert), ("tls_key", key)):
        if file:
            check_pem(Path(file), f"stream.{name}")
    try:
        context = ssl.create_default_context(cafile=ca or None)
    except ssl.SSLError:
        raise ConfigError(f"stream.tls_ca {ca} holds no certificate") from None
    if cert:
        check_private(Path(key), "stream.tls_key")
        try:
            context.load_cert_chain(cert, key, password="")  # else OpenSSL asks on the terminal
        except ssl.SSLError:
            raise ConfigError(
                f"stream.tls_key {key} is not the unencrypted key of stream.tls_cert {cert}"
            ) from None
    return context
