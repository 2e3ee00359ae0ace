"""The features that a case combines, and a seeded list of cases in which each pair of them occurs."""

import itertools
import random

BOTH = (False, True)
FEATURES = {
    "language": ("python", "node"),
    "queues": (1, 3, 70, 300),
    "keys": ("none", "ordered", "concurrent"),
    "fair": BOTH,
    "concurrency_limit": BOTH,
    "rate_limit": BOTH,
    "partition_rate_limit": BOTH,
    "batches": BOTH,
    "replace": BOTH,
    "delays": BOTH,
    "steps": BOTH,
    "atomic": BOTH,
    "snooze": BOTH,
    "refusal": ("error", "group", "partition"),
    "hold": ("none", "operator", "snooze", "refusal"),
    "pooler": BOTH,
    "kill": ("none", "workers", "server"),
}
PLAIN = {**{name: values[0] for name, values in FEATURES.items()}, "atomic": True}


def is_possible(case):
    # A batch has no steps, so these two need a queue each.
    return not (case["steps"] and case["batches"] and case["queues"] == 1)


def pairs_of(case):
    return set(itertools.combinations(case.items(), 2))


def all_pairs():
    choices = [[(name, value) for value in values] for name, values in FEATURES.items()]
    return {pair for one, other in itertools.combinations(choices, 2) for pair in itertools.product(one, other)}


def covering(seed):
    """Each further case is the one of many random ones that adds most pairs."""
    chance, missing, cases = random.Random(seed), all_pairs(), []
    while missing:
        drawn = [{name: chance.choice(values) for name, values in FEATURES.items()} for _ in range(100)]
        best = max(filter(is_possible, drawn), key=lambda case: len(pairs_of(case) & missing))
        if pairs_of(best) & missing:
            cases.append(best)
            missing -= pairs_of(best)
    return cases


def name_of(case):
    return " ".join(name if value is True else f"{name}={value}" for name, value in case.items() if value is not False)
