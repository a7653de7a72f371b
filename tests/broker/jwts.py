"""Keys and JWTs for a server in operator mode, made as `nsc` makes them."""

import base64
import json
import os

import nkeys


def _encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Identity:
    def __init__(self, prefix=nkeys.PREFIX_BYTE_USER):
        self.seed = nkeys.encode_seed(os.urandom(32), prefix).decode()
        self._pair = nkeys.from_seed(bytearray(self.seed.encode()))
        self.public = self._pair.public_key.decode()

    def issue(self, subject, kind, **claims):
        body = {"iss": self.public, "sub": subject.public, "name": kind, "iat": 1, "jti": kind}
        body["nats"] = {"type": kind, "version": 2, **claims}
        parts = ({"typ": "JWT", "alg": "ed25519-nkey"}, body)
        signed = ".".join(_encoded(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{_encoded(self._pair.sign(signed.encode()))}"


def operator_mode(**tier):
    """A server's configuration and the text of a creds file. `tier` limits one replica."""
    operator, user = Identity(nkeys.PREFIX_BYTE_OPERATOR), Identity()
    system, account = (Identity(nkeys.PREFIX_BYTE_ACCOUNT) for _ in range(2))
    free = {"subs": -1, "data": -1, "payload": -1}
    tier = {"disk_storage": -1, "mem_storage": -1, "streams": -1, "consumer": -1} | tier
    limits = free | {"conn": -1, "tiered_limits": {"R1": tier}}
    config = f"""
        operator: "{operator.issue(operator, "operator")}"
        system_account: {system.public}
        resolver: MEMORY
        resolver_preload {{
          {system.public}: "{operator.issue(system, "account")}"
          {account.public}: "{operator.issue(account, "account", limits=limits)}"
        }}"""
    creds = (
        f"-----BEGIN NATS USER JWT-----\n{account.issue(user, 'user', **free)}\n"
        "------END NATS USER JWT------\n\n"
        f"-----BEGIN USER NKEY SEED-----\n{user.seed}\n------END USER NKEY SEED------\n"
    )
    return config, creds
