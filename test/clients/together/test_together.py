"""Runs cases that combine features, and judges them by model.py. QLOG_RELEASE_RUN runs all cases and all planted faults."""

import itertools
import os

import pytest

import model
from cases import PLAIN, all_pairs, covering, name_of, pairs_of
from plan import Plan
from trial import Trial

SEED = int(os.environ.get("QLOG_SEED", "1"))
IS_RELEASE_RUN = bool(os.environ.get("QLOG_RELEASE_RUN"))
CASES = covering(SEED)
databases = (f"case_{number}" for number in itertools.count())

# Each fault, the features beside which it shows, and the rules that must find it. The first does not depend on the machine's speed.
PLANTED = [
    ("lost job", {}, [model.each_job_ends_once]),
    ("no keys", {"keys": "ordered"}, [model.no_tenant_starves, model.keys_keep_their_order]),
    ("doubled job", {}, [model.each_job_ends_once]),
    ("no order", {"keys": "ordered"}, [model.keys_keep_their_order, model.concurrency_limits_hold]),
    ("no limits", {"concurrency_limit": True, "rate_limit": True}, [model.concurrency_limits_hold, model.rate_limits_hold]),
    ("no limits", {"keys": "concurrent", "partition_rate_limit": True}, [model.rate_limits_hold]),
    ("no delays", {"delays": True}, [model.no_job_comes_early]),
    ("no back-off", {"refusal": "group"}, [model.refused_calls_are_bounded, model.no_job_comes_early]),
    ("no back-off", {"keys": "ordered", "refusal": "partition"}, [model.refused_keys_wait_longer]),
    ("short hold", {"keys": "concurrent", "hold": "refusal"}, [model.held_keys_wait]),
]


def test_each_pair_of_features_occurs():
    assert set().union(*map(pairs_of, CASES)) == all_pairs()


@pytest.mark.parametrize("case", CASES if IS_RELEASE_RUN else CASES[:3], ids=name_of)
def test_case(case):
    trial = Trial(Plan(case, SEED), next(databases)).run()
    assert [f"{rule.__name__}: {complaint}" for rule in model.RULES for complaint in rule(trial)] == []


@pytest.mark.parametrize("fault, features, rules", PLANTED if IS_RELEASE_RUN else PLANTED[:1], ids=lambda value: value if isinstance(value, str) else "")
def test_planted_fault(fault, features, rules):
    trial = Trial(Plan({**PLAIN, **features}, SEED), next(databases), fault).run()
    assert [rule.__name__ for rule in rules if not list(rule(trial))] == []
