"""Tests of the comparison's logic. They need no server."""

import contextlib
import io
import unittest
from pathlib import Path
from types import SimpleNamespace

from case import Case
from judge import EXACT, MEASURES, Tolerance, judge, parse_accepted
from main import CASES, compare, select
from report import report

FIGURES = {"done": 90, "dead": 10, "deleted": 0, "left": 0, "calls": 130, "wal": 100_000}
NAMES = [case.name for case in CASES]


def verdicts(accepted=(), tolerances=(), **changes):
    findings = judge("a", dict(tolerances), FIGURES, {**FIGURES, **changes}, dict.fromkeys(accepted, "why"))
    return [(finding.measure, finding.fails) for finding in findings]


class Tolerances(unittest.TestCase):
    def test_the_bound_is_the_same_in_both_directions(self):
        tolerance = Tolerance(2, 5)
        pairs = (10, 25), (25, 10), (10, 26), (26, 10), (0, 5), (0, 6)
        self.assertEqual([tolerance.direction(*pair) for pair in pairs], [None, None, "more", "less", None, "more"])

    def test_a_job_that_is_done_twice_shows(self):
        self.assertEqual(EXACT.direction(0, -1), "less")
        self.assertIsNone(Tolerance(2).direction(-3, -3))

    def test_those_of_the_cases_let_no_known_fault_pass(self):
        faults = [("back_pressure", "dead", 0, 18), ("many_locked", "dead", 2, 18), ("many_full", "dead", 2, 18),
                  ("nothing_succeeds", "calls", 28, 501), ("two_sqlstates", "calls", 400, 411), ("one_needs_schema", "done", 49, 48),
                  ("cancel_delayed", "deleted", 2, 4), ("purge", "left", 0, 2)]
        for name, measure, old, new in faults:
            with self.subTest(name):
                findings = judge(name, CASES[NAMES.index(name)].tolerances, {**FIGURES, measure: old}, {**FIGURES, measure: new}, {})
                self.assertEqual([(finding.measure, finding.fails) for finding in findings], [(measure, True)])


class Judgement(unittest.TestCase):
    def test_like_figures_have_no_finding(self):
        self.assertEqual(verdicts(wal=120_000), [])

    def test_each_measure_can_fail(self):
        for measure in MEASURES:
            self.assertEqual(verdicts(**{measure: FIGURES[measure] * 2 + 1}), [(measure, True)])

    def test_a_tolerance_covers_only_its_measure(self):
        self.assertEqual(verdicts(tolerances={"calls": Tolerance(2)}, calls=200, dead=11), [("dead", True)])

    def test_a_line_covers_only_its_case_and_measure(self):
        self.assertEqual(verdicts([("a", "dead", "less"), ("b", "done", "more")], dead=0, done=100), [("done", True), ("dead", False)])

    def test_a_line_does_not_cover_the_other_direction(self):
        self.assertEqual(verdicts([("a", "dead", "less")], dead=20), [("dead", True), ("dead", True)])

    def test_a_line_fails_once_its_difference_is_gone(self):
        self.assertEqual(verdicts([("a", "dead", "less")]), [("dead", True)])

    def test_a_line_within_the_tolerance_is_only_reported(self):
        self.assertEqual(verdicts([("a", "wal", "less")], wal=90_000), [("wal", False)])


class AcceptedList(unittest.TestCase):
    def test_a_line_gives_its_reason(self):
        text = "# a comment\n\na   | dead | less | one | two\n"
        self.assertEqual(parse_accepted(text, ["a"]), {("a", "dead", "less"): "one | two"})

    def test_bad_lines_are_refused(self):
        for text in "a | dead | less", "a | dead | less | ", "b | dead | less | x", "a | died | less | x", "a | dead | up | x", "a | dead | less | x\n" * 2:
            with self.subTest(text), self.assertRaises(ValueError):
                parse_accepted(text, ["a"])

    def test_the_real_list_names_a_release_and_only_existing_cases(self):
        lists = list(Path(__file__).with_name("accepted").glob("*.txt"))
        self.assertEqual(len(lists), 1)
        for path in lists:
            self.assertLessEqual({case for case, _, _ in parse_accepted(path.read_text(), NAMES)}, set(NAMES))


class WholeRun(unittest.TestCase):
    def test_cases_have_their_own_names_and_known_measures(self):
        self.assertEqual(len(NAMES), len(set(NAMES)))
        self.assertLessEqual({measure for case in CASES for measure in case.tolerances}, set(MEASURES))

    def test_words_select_cases(self):
        self.assertEqual([case.name for case in select(["many_", "node_reject"])], ["many_locked", "many_full", "node_reject"])
        with self.assertRaises(SystemExit):
            select(["many_", "no such case"])

    def test_the_total_counts_differences_and_errors(self):
        def run(case, side):
            if (case.name, side.name) == ("broken", "new"):
                raise RuntimeError("no server")
            return {**FIGURES, "dead": 11} if side.name == "new" and case.name != "same" else FIGURES

        sides = SimpleNamespace(name="old"), SimpleNamespace(name="new")
        with contextlib.redirect_stdout(io.StringIO()):
            results = [compare(Case(name, None), sides, run, {("listed", "dead", "more"): "why"}) for name in ("same", "listed", "worse", "broken")]
        text = report("old", "new", results)
        self.assertRegex(text, r"(?m)^listed +90 +10 > 11 \*")
        self.assertRegex(text, r"(?m)^worse +90 +10 > 11 !")
        self.assertRegex(text, r"broken COULD NOT RUN on new: .*no server")
        self.assertEqual(text.splitlines()[-1], "2 passed, 2 failed")


if __name__ == "__main__":
    unittest.main(verbosity=2)
