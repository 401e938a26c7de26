#!/usr/bin/env python3
"""Proves the safety properties of the specification, and checks that the proof fails without each guard that safety needs.

usage: prove.py [TEXT]   only the obligations and guards whose names contain TEXT

Read the specification in this order: logic.py, state.py, actions.py, invariants.py, lemmas.py.
"""

import sys
from collections.abc import Iterator
from dataclasses import dataclass
from multiprocessing import Pool

import z3  # type: ignore[import-untyped]
from actions import ACTIONS
from invariants import INVARIANTS, PROPERTIES
from lemmas import GENERAL, OF_ACTION, Lemma
from logic import AXIOMS, FALSE, And, Formula, Implies, Not, forall
from needed import NEEDED
from state import ANY, INITIAL

# The solver's budget for one attempt, in its own steps. Unlike a limit on time, it gives the same result on every machine.
RLIMIT = 160_000
# Without a needed guard, the proof must fail even with this many times the budget.
RLIMIT_FACTOR = 10
# Each attempt lets the solver nest its instances of quantified formulas more deeply. Without a limit, it gets lost among them.
DEPTHS = [1, 2, 3, 4, 5, 7, 10, 20]


@dataclass(frozen=True)
class Obligation:
    """The axioms and the given formulas imply the goal. A lemma has several obligations, which differ in `step`."""

    name: str
    given: list[Formula]
    goal: Formula
    step: str = ""

    def is_proved(self, rlimit: int) -> bool:
        formulas = z3.AstVector()
        for formula in [*AXIOMS.values(), *self.given, Not(self.goal)]:
            formulas.push(formula)
        for depth in DEPTHS:
            z3.set_param("auto_config", False, "smt.qi.eager_threshold", float(depth), "smt.qi.lazy_threshold", float(depth))
            # In a context of its own, the result does not depend on the earlier obligations.
            context = z3.Context()
            solver = z3.SimpleSolver(context)
            solver.set(rlimit=rlimit, mbqi=False)
            solver.add(formulas.translate(context))
            if solver.check() == z3.unsat:
                return True
            if "incomplete" not in solver.reason_unknown():
                break
        return False


def of_lemma(name: str, lemma: Lemma, given: list[Formula]) -> Iterator[Obligation]:
    given = [*given, *lemma.premises, Not(lemma.conclusion)]
    if lemma.measure is not None:
        [variable] = lemma.variables
        yield Obligation(name, given, lemma.measure(variable) >= 0, "the measure")
        smaller = z3.Const("smaller", variable.sort())
        claim = [z3.substitute(formula, (variable, smaller)) for formula in [*lemma.premises, lemma.conclusion]]
        given = [*given, forall([smaller], lemma.measure(smaller) < lemma.measure(variable), *claim)]
    for number, step in enumerate(lemma.steps, 1):
        yield Obligation(name, given, step, f"step {number}")
        given = [*given, step]
    yield Obligation(name, given, FALSE)


BEFORE = {name: invariant(ANY) for name, invariant in INVARIANTS.items()}
KNOWN = [*BEFORE.values(), *(lemma.statement() for lemma in GENERAL.values())]


def of_action(name: str, without: str = "") -> Iterator[Obligation]:
    action = ACTIONS[name]
    given = [*KNOWN, *(formula for guard, formula in action.guards.items() if guard != without)]
    for title, lemma in OF_ACTION.get(name, {}).items():
        yield from of_lemma(f"{name} has {title}", lemma, given)
        given = [*given, lemma.statement()]
    for title, invariant in INVARIANTS.items():
        after = invariant(action.after)
        # If the action changes no variable of the invariant, there is nothing to prove.
        if not after.eq(BEFORE[title]):
            yield Obligation(f"{name} keeps {title}", given, after)


def counting() -> Obligation:
    """The arithmetic behind the axiom `majorities_intersect`. Two configurations have `shared` voters, and the second has `added` more."""
    shared, added, first, second, of_added = z3.Ints("shared added first second of_added")
    are_majorities = And(of_added <= added, added <= 1, 2 * first > shared, 2 * (second + of_added) > shared + added)
    return Obligation("two majorities have more than all shared voters", [], Implies(are_majorities, first + second > shared))


def obligations() -> Iterator[Obligation]:
    yield counting()
    for name, invariant in INVARIANTS.items():
        yield Obligation(f"initially {name}", [], invariant(INITIAL))
    given = list(BEFORE.values())
    for name, lemma in GENERAL.items():
        yield from of_lemma(name, lemma, given)
        given = [*given, lemma.statement()]
    for name, safety_property in PROPERTIES.items():
        yield Obligation(name, KNOWN, safety_property(ANY))
    for name in ACTIONS:
        yield from of_action(name)


def prove(text: str) -> list[str]:
    chosen = [it for it in obligations() if text in it.name]
    errors = [f"not proved: {it.name} {it.step}" for it in chosen if not it.is_proved(RLIMIT)]
    print(f"{len(chosen) - len(errors)} of {len(chosen)} obligations are proved", flush=True)
    return errors


def fails_without(name: str, guard: str) -> bool:
    named = (it for it in of_action(name, without=guard) if it.name == f"{name} {NEEDED[name, guard]}")
    return not all(it.is_proved(RLIMIT * RLIMIT_FACTOR) for it in named)


def remove_guards(text: str) -> list[str]:
    guards = {(name, guard) for name, action in ACTIONS.items() for guard in action.guards}
    errors = [f"needed.py must list exactly the guards, but differs in {it}" for it in sorted(guards ^ set(NEEDED))]
    chosen = [(name, guard) for name, guard in NEEDED if text in f"{name} {guard}"]
    with Pool() as pool:
        failed = pool.starmap(fails_without, chosen, chunksize=1)
    for (name, guard), fails in zip(chosen, failed, strict=True):
        if not fails:
            errors.append(f"without the guard {guard}, this does not fail: {name} {NEEDED[name, guard]}")
    print(f"the proof fails without each of {sum(failed)} guards")
    return errors


def main(text: str = "") -> int:
    errors = prove(text) + remove_guards(text)
    for error in errors:
        print(error, file=sys.stderr)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
