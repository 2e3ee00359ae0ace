"""Runs the tests of the named modules, and prints a line for each."""

import os
import unittest


class Result(unittest.TextTestResult):
    def startTest(self, test):
        super().startTest(test)
        self.before = len(self.errors + self.failures), len(self.skipped)

    def stopTest(self, test):
        super().stopTest(test)
        if self.before[1] == len(self.skipped):
            print("ok" if self.before[0] == len(self.errors + self.failures) else "not ok", test.id(), flush=True)


os.environ.pop("PGAPPNAME", None)
unittest.main(module=None, testRunner=unittest.TextTestRunner(resultclass=Result, verbosity=0))
