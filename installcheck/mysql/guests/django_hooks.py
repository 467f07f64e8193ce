"""The settings for Django's suite, with a runner that has the copies compared before each test's teardown."""

import os
import re
from typing import Any
from unittest import TestCase, TextTestResult

import runner_link
from django.test.runner import DiscoverRunner
from test_sqlite import PASSWORD_HASHERS, SECRET_KEY, USE_TZ

__all__ = ["PASSWORD_HASHERS", "SECRET_KEY", "USE_TZ"]

_SERVER = {"HOST": "MYSQL_HOST", "PORT": "MYSQL_TCP_PORT", "USER": "MYSQL_USER", "PASSWORD": "MYSQL_PWD"}
DATABASES = {
    alias: {"ENGINE": "django.db.backends.mysql", "NAME": name, **{key: os.environ[_SERVER[key]] for key in _SERVER}}
    for alias, name in (("default", "django"), ("other", "other"))
}
TEST_RUNNER = "django_hooks.Runner"


class Result(TextTestResult):
    """Reports to the runner."""

    def startTest(self, test: TestCase) -> None:
        tear_down = test.tearDown

        def compare_first() -> None:
            del test.tearDown  # some tests pickle themselves
            runner_link.compare(test.id())
            tear_down()

        vars(test)["tearDown"] = compare_first
        super().startTest(test)

    def addSuccess(self, test: TestCase) -> None:
        runner_link.report(test.id(), "passed")
        super().addSuccess(test)

    def stopTestRun(self) -> None:
        for test, _ in (*self.skipped, *self.expectedFailures):
            runner_link.report(_label(test), "skipped")
        for test, error in (*self.errors, *self.failures, *((each, "passes") for each in self.unexpectedSuccesses)):
            runner_link.report(_label(test), "failed", error)
        super().stopTestRun()


class Runner(DiscoverRunner):  # type: ignore[misc]
    """Django's runner, with `Result`."""

    def get_resultclass(self) -> Any:
        return Result


def _label(test: TestCase) -> str:
    """Return the label that runs a test again, also for a subtest, or for the `setUpClass (label)` of a class."""
    return re.sub(r"^\w+ \((.*)\)$", r"\1", getattr(test, "test_case", test).id())
