"""The slips to try: Cosmic Ray's operators, and four that it lacks. Each leaves something out."""

import parso
from cosmic_ray.operators.operator import Operator
from cosmic_ray.operators.provider import OperatorProvider

# Its other pairs, such as `<<` for `+`, are no likely slips, and any test catches them.
COMPARISONS = "Eq_NotEq NotEq_Eq Is_IsNot IsNot_Is Lt_LtE LtE_Lt Gt_GtE GtE_Gt"
ARITHMETIC = "Add_Sub Sub_Add Mul_Div Div_Mul"
BUILT_IN = [
    *(f"ReplaceComparisonOperator_{pair}" for pair in COMPARISONS.split()),
    *(f"ReplaceBinaryOperator_{pair}" for pair in ARITHMETIC.split()),
    "AddNot",
    "ReplaceUnaryOperator_Delete_Not",
    "ReplaceAndWithOr",
    "ReplaceOrWithAnd",
    "ReplaceTrueWithFalse",
    "ReplaceFalseWithTrue",
    "ReplaceBreakWithContinue",
    "ReplaceContinueWithBreak",
]


class Rewrite(Operator):
    """A subclass yields from `variants(node)` each text that may stand in the node's place."""

    def mutation_positions(self, node):
        return [(node.start_pos, node.end_pos) for _ in self.variants(node)]

    def mutate(self, node, index):
        text = list(self.variants(node))[index]
        return parso.python.tree.Name(text, node.start_pos, node.get_first_leaf().prefix)

    @classmethod
    def examples(cls):
        return ()


class DropOperand(Rewrite):
    """Of `and`, `or`, `max` or `min`."""

    def variants(self, node):
        if node.type in ("and_test", "or_test"):
            for rest in _all_but_one(node):
                yield f" {node.children[1].value} ".join(rest)
        elif node.type == "atom_expr" and (name := _text(node.children[0])) in ("max", "min"):
            arguments = node.children[1].children[1]
            is_plain = arguments.type == "arglist" and len(node.children) == 2
            if is_plain and all(one.type != "argument" for one in arguments.children):
                for rest in _all_but_one(arguments):
                    yield f"{name}([{', '.join(rest)}])"


class DropCondition(Rewrite):
    """An `if` is never taken, or a comprehension has no filter."""

    def variants(self, node):
        never = {"if_stmt": "False", "comp_if": "True"}.get(node.parent and node.parent.type)
        if never and node.get_previous_sibling() in ("if", "elif"):
            yield never


class DropResult(Rewrite):
    def variants(self, node):
        if node.type == "return_stmt" and _text(node.children[1]) not in ("None", "False", "True"):
            yield f"{_text(node.children[1])}; return None"


class DropAwait(Rewrite):
    """A statement that only awaits something, as most writes do."""

    def variants(self, node):
        is_statement = node.type == "atom_expr" and node.parent.type == "simple_stmt"
        if is_statement and node.children[0] == "await":
            yield "pass"


def _text(node) -> str:
    return node.get_code(include_prefix=False)


def _all_but_one(node) -> list[list[str]]:
    operands = [_text(one) for one in node.children[::2]]
    return [operands[:n] + operands[n + 1 :] for n in range(len(operands))]


OPERATORS = {name: OperatorProvider()[name]() for name in BUILT_IN} | {
    one.__name__: one() for one in Rewrite.__subclasses__()
}
