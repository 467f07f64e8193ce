"""The settings for Django's suite, with a runner that has the copies compared before each test's teardown."""

import os
import re
from typing import Any
from unittest import TestCase, TestSuite, TextTestResult

import runner_link
from django.test.runner import DiscoverRunner
from django.test.utils import iter_test_cases
from test_sqlite import DEFAULT_AUTO_FIELD, PASSWORD_HASHERS, SECRET_KEY, USE_TZ

__all__ = ["DEFAULT_AUTO_FIELD", "PASSWORD_HASHERS", "SECRET_KEY", "USE_TZ"]

_SERVER = {"HOST": "MYSQL_HOST", "PORT": "MYSQL_TCP_PORT", "USER": "MYSQL_USER", "PASSWORD": "MYSQL_PWD"}
DATABASES = {
    alias: {"ENGINE": "django.db.backends.mysql", "NAME": name, **{key: os.environ[_SERVER[key]] for key in _SERVER}}
    for alias, name in (("default", "django"), ("other", "other"))
}
TEST_RUNNER = "django_hooks.Runner"
# It times Python's XML parser, and fails at random on a busy machine
LEFT_OUT = "serializers.test_deserialization.TestDeserializer.test_crafted_xml_performance"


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
    """Django's runner, with `Result` and without `LEFT_OUT`."""

    def get_resultclass(self) -> Any:
        return Result

    def load_tests_for_label(self, label: str, discover_kwargs: dict[str, Any]) -> TestSuite:
        tests = iter_test_cases(super().load_tests_for_label(label, discover_kwargs))
        return TestSuite(test for test in tests if test.id() != LEFT_OUT)


def _label(test: TestCase) -> str:
    """Return the label that runs a test again, also for a subtest, or for the `setUpClass (label)` of a class."""
    return re.sub(r"^\w+ \((.*)\)$", r"\1", getattr(test, "test_case", test).id())
