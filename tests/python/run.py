"""Runs the tests of one file in this folder: run.py test_MODULE [unittest's arguments].

Unlike `python3 -m unittest` before Python 3.12, this fails if the file runs no test.
"""

import sys
import unittest


class Result(unittest.TextTestResult):
    has_passed_any = False

    def addSuccess(self, test: unittest.TestCase) -> None:
        super().addSuccess(test)
        self.has_passed_any = True


class Runner(unittest.TextTestRunner):
    resultclass = Result


if __name__ == "__main__":
    result = unittest.main(sys.argv[1], argv=sys.argv[1:], testRunner=Runner, exit=False).result
    if not result.wasSuccessful():
        sys.exit(1)
    if not result.has_passed_any:
        sys.exit(sys.argv[1] + " runs no test")
