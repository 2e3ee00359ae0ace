"""Runs the tests of this directory, and prints a line for each. test/perl/QlogPackages.pm prepares the database."""

import os
import sys
import unittest


class Result(unittest.TextTestResult):
    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        self.before = len(self.errors + self.failures), len(self.skipped)

    def stopTest(self, test: unittest.TestCase) -> None:
        super().stopTest(test)
        if self.before[1] == len(self.skipped):
            print("ok" if self.before[0] == len(self.errors + self.failures) else "not ok", test.id(), flush=True)


tests = unittest.defaultTestLoader.discover(os.path.dirname(__file__))
sys.exit(not unittest.TextTestRunner(resultclass=Result, verbosity=0).run(tests).wasSuccessful())
