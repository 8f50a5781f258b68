"""The guards read a handler's code alike in every version of Python, or refuse it."""
# ruff: noqa: PLC0415 - Django must be configured first

import pytest

from tests.sdk.drive import settings


class View:
    def after_another_variable(self, other):
        return other, self.queryset

    def after_an_assignment(self, other):
        kept = other; return self.queryset, kept  # fmt: skip  # noqa: E702 - only on one line are they one instruction

    def in_a_comprehension(self, other):
        return [self.queryset for _ in other]

    def in_a_generator(self, other):
        return any(self.queryset for _ in other)

    def through_super(view):  # noqa: N805 - super() works with any name
        return super().queryset

    def of_another_object(self, other):
        return self, other.queryset


@pytest.fixture
def calls_of():
    settings.configure()
    from ringward_client.django.handlers import calls_of

    return calls_of.__wrapped__


@pytest.mark.parametrize("method", [name for name in vars(View) if not name.startswith("_")])
def test_attributes_of_the_view_are_told_from_those_of_other_objects(calls_of, method):
    assert ("self.queryset" in calls_of(View, method)) == (method != "of_another_object")


def test_a_handler_with_an_unknown_instruction_is_refused(calls_of, monkeypatch):
    from django.core.exceptions import ImproperlyConfigured

    from ringward_client.django import bytecode

    monkeypatch.setattr(bytecode, "_NAME_OPERATIONS", bytecode._NAME_OPERATIONS - {"LOAD_ATTR"})
    with pytest.raises(ImproperlyConfigured, match="LOAD_ATTR is unknown"):
        calls_of(View, "in_a_generator")
