"""The vocabulary of the specification, and the axioms that the proof trusts.

A `Log` is any finite sequence of entries. It also names its last entry, so "the log y contains the entry x" is `prefix(x, y)`. The real
protocol names an entry by its term and index instead. The invariant `log_matching` proves that both names mean the same.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeAlias

import z3  # type: ignore[import-untyped]

# The package z3 has no type annotations.
Formula: TypeAlias = Any
Value: TypeAlias = Any
Sort: TypeAlias = Any
Function: TypeAlias = Callable[..., Value]

And, Or, Not, If, Implies, Exists = z3.And, z3.Or, z3.Not, z3.If, z3.Implies, z3.Exists
TRUE, FALSE, ZERO = z3.BoolVal(True), z3.BoolVal(False), z3.IntVal(0)

Bool, Int = z3.BoolSort(), z3.IntSort()
Node, Log, NodeSet, Read = (z3.DeclareSort(name) for name in ["Node", "Log", "NodeSet", "Read"])

EMPTY = z3.Const("empty", Log)
# prefix(x, y): x is a prefix of y, or equal to it.
prefix = z3.Function("prefix", Log, Log, Bool)
# The longest prefix of both logs.
common = z3.Function("common", Log, Log, Log)
# The index and the term of the last entry.
index = z3.Function("index", Log, Int)
term_of = z3.Function("term_of", Log, Int)
# The longest prefix that ends with a membership change. The empty log stands for the initial members.
config = z3.Function("config", Log, Log)
# similar(x, y): the voters of these two configurations differ by at most one node. Learners are not voters.
similar = z3.Function("similar", Log, Log, Bool)
member = z3.Function("member", Node, NodeSet, Bool)
# majority(p, x): the set p contains more than half of the voters of the configuration x.
majority = z3.Function("majority", NodeSet, Log, Bool)

# The variables of quantifiers.
n, m = z3.Consts("n m", Node)
x, y, z = z3.Consts("x y z", Log)
p, q = z3.Consts("p q", NodeSet)
t, u = z3.Ints("t u")
r = z3.Const("r", Read)


def forall(variables: Sequence[Value], *formulas: Formula, when: Sequence[Value] = ()) -> Formula:
    """For all values of the variables, the last formula holds if all the others do.

    `when` has no logical meaning. The solver uses the formula for the terms that match it, which by default are those of the premises.
    """
    *premises, conclusion = formulas
    body = Implies(And(*premises), conclusion) if premises else conclusion
    return z3.ForAll(list(variables), body, patterns=patterns(variables, when or premises))


def subterms(value: Value) -> Iterator[Value]:
    yield value
    if z3.is_app(value):
        for child in value.children():
            yield from subterms(child)


def patterns(variables: Sequence[Value], formulas: Sequence[Formula]) -> list[Value]:
    """The first terms of the formulas that together contain all variables. If there are none, the solver chooses its own."""
    missing = {variable.get_id() for variable in variables}
    chosen = []
    for term in (term for formula in formulas for term in subterms(formula)):
        found = missing & {part.get_id() for part in subterms(term)}
        if found and term.children() and all(z3.is_app_of(part, z3.Z3_OP_UNINTERPRETED) for part in subterms(term)):
            chosen.append(term)
            missing -= found
    return [] if missing else [z3.MultiPattern(*chosen)]


def shorter_prefix(first: Value, second: Value) -> Formula:
    return And(prefix(first, second), first != second)


def comparable(first: Value, second: Value) -> Formula:
    """The logs have the same entry at every index that both of them reach."""
    return Or(prefix(first, second), prefix(second, first))


def same_position(first: Value, second: Value) -> Formula:
    return And(term_of(first) == term_of(second), index(first) == index(second))


def is_change(entry: Value) -> Formula:
    return And(config(entry) == entry, entry != EMPTY)


def longer(first: Value, second: Value) -> Value:
    return If(index(first) >= index(second), first, second)


def larger(first: Value, second: Value) -> Value:
    return If(first >= second, first, second)


def overlapping(first: Value, second: Value) -> Formula:
    """The two configurations are at most one change apart."""
    return Or(first == second, similar(first, second), similar(second, first))


AXIOMS: dict[str, Formula] = {
    "prefix_is_reflexive": forall([x], prefix(x, x)),
    "prefix_is_transitive": forall([x, y, z], prefix(x, y), prefix(y, z), prefix(x, z)),
    "prefixes_of_one_log_are_comparable": forall([x, y, z], prefix(x, z), prefix(y, z), comparable(x, y)),
    "empty_log_is_first": And(index(EMPTY) == 0, term_of(EMPTY) == 0, forall([x], prefix(EMPTY, x))),
    "indexes_start_at_one": forall([x], x != EMPTY, index(x) > 0, when=[index(x)]),
    "index_grows": forall([x, y], shorter_prefix(x, y), index(x) < index(y)),
    "common_is_a_prefix": forall([x, y], And(prefix(common(x, y), x), prefix(common(x, y), y))),
    "common_is_longest": forall([x, y, z], prefix(z, x), prefix(z, y), prefix(z, common(x, y)), when=[common(x, y), prefix(z, x)]),
    "config_is_a_prefix": forall([x], And(prefix(config(x), x), config(config(x)) == config(x))),
    "config_is_latest": forall([x, y], prefix(x, y), config(x) == x, prefix(x, config(y))),
    "majorities_intersect": forall(
        [x, y, p, q],
        overlapping(x, y),
        majority(p, x),
        majority(q, y),
        Exists([n], And(member(n, p), member(n, q))),
        when=[majority(p, x), majority(q, y)],
    ),
}
