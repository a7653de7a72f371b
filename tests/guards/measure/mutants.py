"""Lists the mutants that Cosmic Ray can make in the functions of a file, and draws some."""

import difflib
import random
from collections import Counter
from collections.abc import Iterator
from functools import cache
from itertools import islice

import msgspec
from cosmic_ray.ast import ast_nodes, get_ast
from cosmic_ray.mutating import mutate_code

from tests.guards.measure import ROOT
from tests.guards.measure.operators import OPERATORS


class Mutant(msgspec.Struct):
    name: str
    """It stays the same while other functions are edited."""
    file: str
    operator: str
    occurrence: int
    lines: list[int]
    """From the start of its statement."""

    def applied_to(self, source: str) -> str:
        return mutate_code(source, OPERATORS[self.operator], self.occurrence)


def draw(lines: list[tuple[str, int]], size: int, seed: int) -> list[Mutant]:
    """Return the mutants of random lines. Listing those of all lines would take minutes."""
    of_file = cache(lambda file: list(mutants_of(file)))
    shuffled = random.Random(seed).sample(lines, len(lines))
    drawn = (one for file, line in shuffled for one in of_file(file) if one.lines[-1] == line)
    return list(islice(drawn, size))


def mutants_of(file: str) -> Iterator[Mutant]:
    nodes = list(ast_nodes(get_ast((ROOT / file).read_text())))
    seen: Counter[str] = Counter()
    for kind, operator in OPERATORS.items():
        places = [(node, end) for node in nodes for _, end in operator.mutation_positions(node)]
        for occurrence, (node, (line, _)) in enumerate(places):
            statement = node
            while statement.parent.type not in ("suite", "file_input"):
                statement = statement.parent
            function = statement.search_ancestor("funcdef")
            if function and statement.get_first_leaf().value not in ("log", "assert"):
                name = f"{file}:{function.name.value}:{kind}"
                seen[name] += 1
                lines = list(range(statement.start_pos[0], line + 1))
                # `if not a := b` does not compile.
                if kind != "AddNot" or node.children[1].type != "namedexpr_test":
                    yield Mutant(f"{name}:{seen[name]}", file, kind, occurrence, lines)


def difference(source: str, mutated: str) -> str:
    lines = difflib.ndiff(source.splitlines(), mutated.splitlines())
    return "\n".join(f"  {line[0]} {line[1:].strip()}" for line in lines if line[0] in "+-")
