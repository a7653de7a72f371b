"""Makes mypy check the keywords of `msgspec.structs.replace`, whose stub accepts any.

Without it, a call that names a removed field passes mypy and raises TypeError when it runs.
"""

from functools import partial

from mypy.plugin import FunctionContext, Plugin
from mypy.types import Instance, TypeVarType, UnionType, get_proper_type

_MACHINE = "crewlet.features.landing.checks.machine"

WRAPPERS = {
    f"{_MACHINE}.snapshot_rules.with_pull": f"{_MACHINE}.pull.Pull",
    f"{_MACHINE}.snapshot_rules.with_head": f"{_MACHINE}.pull.Head",
}
"""The functions that pass their keywords on to `replace`, each with the struct that it changes."""


class ReplacePlugin(Plugin):
    def get_function_hook(self, fullname):
        if fullname == "msgspec.structs.replace":
            return _check_replace
        if fullname in WRAPPERS:
            return partial(_check_keywords, self.lookup_fully_qualified(WRAPPERS[fullname]).node)
        return None


def _check_replace(call: FunctionContext):
    for given in call.arg_types[0]:
        for struct in _classes_of(given):
            _check_keywords(struct, call)
    return call.default_return_type


def _classes_of(given):
    match get_proper_type(given):
        case Instance(type=struct):
            yield struct
        case TypeVarType(upper_bound=bound):
            yield from _classes_of(bound)
        case UnionType(items=items):
            for item in items:
                yield from _classes_of(item)


def _check_keywords(struct, call: FunctionContext):
    fields = {
        attribute["name"]
        for base in struct.mro
        for attribute in base.metadata.get("dataclass", {}).get("attributes", ())
    }
    for name in call.arg_names[-1]:
        if name is not None and name not in fields:
            call.api.fail(f'"{struct.name}" has no field "{name}"', call.context)
    return call.default_return_type


def plugin(version: str):
    return ReplacePlugin
