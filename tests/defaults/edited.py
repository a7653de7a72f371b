"""The company of `init`, whose file a person edits while the node runs."""

import contextlib
import json
import re
import shlex

import yaml

from tests.defaults.acme import Acme, AcmeProcess


class EditedProcess(AcmeProcess):
    def _answer(self, asked):
        return super()._answer(asked) if asked.tools else "OK"

    @property
    def path(self):
        return self.folder / "company.yaml"

    @contextlib.contextmanager
    def editing(self):
        company = yaml.safe_load(self.path.read_text())
        yield company, {role["name"]: role for role in company["roles"]}
        self.path.write_text(json.dumps(company))

    def apply(self, verb="apply"):
        """Return the warning."""
        return self.call(verb, text=self.path.read_text())[0]["warning"]

    def doctor(self, *options):
        done = self.command("doctor", str(self.path), "-o", "json", *options)
        assert done.stdout, done.stderr.decode()
        return {row["check"]: row for row in json.loads(done.stdout)}

    def follow(self, advice, handle):
        """Run the advice's command that has a HANDLE."""
        words = re.search("crewlet ([^`]*HANDLE)", advice)[1]
        self.text(*shlex.split(words.replace("HANDLE", handle)))


class Edited(EditedProcess, Acme):
    pass


def keys_in(advice):
    """Return the keys that the advice quotes, such as `per: seat`."""
    return yaml.safe_load("\n".join(re.findall(r"`(\w+: [^`]+)`", advice)))
