"""Evaluates the prover's formulas in a finite world, by translating them to Python.

In that world a node is a number, a set of nodes is a bit mask, and a log is the number of a real sequence of entries.
"""

import re
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import z3  # type: ignore[import-untyped]
from logic import Formula, Value

OPERATORS = {
    z3.Z3_OP_AND: "and",
    z3.Z3_OP_OR: "or",
    z3.Z3_OP_EQ: "==",
    z3.Z3_OP_DISTINCT: "!=",
    z3.Z3_OP_LE: "<=",
    z3.Z3_OP_LT: "<",
    z3.Z3_OP_GE: ">=",
    z3.Z3_OP_GT: ">",
    z3.Z3_OP_ADD: "+",
}


class Entry(NamedTuple):
    term: int
    # The voters after a membership change.
    voters: int | None = None


class Logs:
    """The logs of a run, and the meaning of the functions in logic.py. The empty log has the number 0."""

    def __init__(self, initial_voters: int) -> None:
        self.entries: list[tuple[Entry, ...]] = [()]
        self.prefixes: list[list[int]] = [[0]]
        self.configs = [0]
        self.voters = [initial_voters]

    def extended(self, log: int, entry: Entry) -> int:
        entries = (*self.entries[log], entry)
        if entries in self.entries:
            return self.entries.index(entries)
        new = len(self.entries)
        self.entries.append(entries)
        self.prefixes.append([*self.prefixes[log], new])
        self.configs.append(self.configs[log] if entry.voters is None else new)
        self.voters.append(self.voters[log] if entry.voters is None else entry.voters)
        return new

    def forget_from(self, log: int) -> None:
        del self.entries[log:], self.prefixes[log:], self.configs[log:], self.voters[log:]

    def vocabulary(self) -> dict[str, Any]:
        return {
            "empty": 0,
            "prefix": lambda x, y: x in self.prefixes[y],
            "common": lambda x, y: max(set(self.prefixes[x]) & set(self.prefixes[y])),
            "index": lambda x: len(self.entries[x]),
            "term_of": lambda x: self.entries[x][-1].term if x else 0,
            "config": lambda x: self.configs[x],
            "similar": lambda x, y: (self.voters[x] ^ self.voters[y]).bit_count() <= 1,
            "member": lambda node, nodes: bool(nodes >> node & 1),
            "majority": lambda nodes, x: 2 * (nodes & self.voters[x]).bit_count() > self.voters[x].bit_count(),
        }


class Evaluator:
    """`names` has the value of each constant and function, and the range of each sort. A function of the state has the prefix `state_`."""

    def __init__(self, state_variables: Sequence[str]) -> None:
        self.state_variables = set(state_variables)
        # For each universal quantifier that was translated: its formula's name, and whether any values have satisfied its premises.
        self.quantifiers: list[str] = []
        self.satisfied: set[int] = set()
        self.names: dict[str, Any] = {"reach": self.satisfied.add}

    def compile(self, name: str, formula: Formula, parameters: Sequence[Value] = ()) -> Callable[..., Any]:
        source = f"lambda {', '.join(map(str, parameters))}: {self.translate(name, formula, [])}"
        function: Callable[..., Any] = eval(source, self.names)
        return function

    def vacuous(self) -> set[str]:
        return {name for number, name in enumerate(self.quantifiers) if number not in self.satisfied}

    def translate(self, name: str, value: Value, bound: list[str]) -> str:
        if z3.is_var(value):
            return bound[-1 - int(z3.get_var_index(value))]
        if z3.is_quantifier(value):
            return self.quantifier(name, value, bound)
        if z3.is_true(value) or z3.is_false(value) or z3.is_int_value(value):
            return str(value)
        parts = [self.translate(name, child, bound) for child in value.children()]
        if z3.is_not(value):
            return f"(not {parts[0]})"
        if z3.is_implies(value):
            return f"(not {parts[0]} or {parts[1]})"
        if z3.is_app_of(value, z3.Z3_OP_ITE):
            return f"({parts[1]} if {parts[0]} else {parts[2]})"
        if not z3.is_app_of(value, z3.Z3_OP_UNINTERPRETED):
            return "(" + f" {OPERATORS[value.decl().kind()]} ".join(parts) + ")"
        function = str(value.decl().name())
        if function in self.state_variables and (parts or function == "elections"):
            return f"state_{function}[{''.join(part + ',' for part in parts) or '()'}]"
        return f"{function}({', '.join(parts)})" if parts else function

    def quantifier(self, name: str, value: Value, bound: list[str]) -> str:
        """Nested loops, which test each premise as soon as its variables have values."""
        sorts = {f"bound_{len(bound) + number}": value.var_sort(number) for number in range(value.num_vars())}
        inner, body = [*bound, *sorts], value.body()
        if value.is_exists():
            premises, conclusion = conjuncts(body), z3.BoolVal(True)
        elif z3.is_implies(body):
            premises, conclusion = conjuncts(body.arg(0)), body.arg(1)
        else:
            premises, conclusion = [], body
        loops = []
        for premise in [self.translate(name, it, inner) for it in premises]:
            loops += [f"for {it} in {sorts.pop(it)}" for it in re.findall(r"bound_\d+", premise) if it in sorts]
            loops.append(f"if {premise}")
        loops += [f"for {it} in {sort}" for it, sort in sorts.items()]
        if not loops[0].startswith("for"):
            loops.insert(0, "for _ in [0]")
        result = self.translate(name, conclusion, inner)
        if value.is_exists():
            return f"any({result} {' '.join(loops)})"
        self.quantifiers.append(name)
        return f"all(reach({len(self.quantifiers) - 1}) or {result} {' '.join(loops)})"


def conjuncts(formula: Formula) -> list[Formula]:
    return [part for child in formula.children() for part in conjuncts(child)] if z3.is_and(formula) else [formula]
