"""Sends data to variants of the views in ``guarded.py``, and runs the system checks on such variants."""
# ruff: noqa: PLC0415 - Django must be configured first

import json

import pytest

from tests.sdk.drive import stored
from tests.sdk.drive.views.guarded_fixtures import call

ACTIONS = {"patch": "partial_update", "put": "update", "post": "create"}


@pytest.fixture
def send(api, ringward_client):
    """Send data to a view of row 1 and return the status. A refusal must leave Ringward as it was."""

    def send(method, data, serializer, *, user="editor", base=api.Documents, pk=1, **attributes):
        before = stored(ringward_client), [*ringward_client.attributes("document")]
        attributes = {
            "actions": {method: ACTIONS.get(method, "destroy")},
            "url": {} if method == "post" else {"pk": pk},
            **attributes,
        }
        response = call(base, method, user=user, body=json.dumps(data), serializer_class=serializer, **attributes)
        if response.status_code >= 400:
            assert (stored(ringward_client), [*ringward_client.attributes("document")]) == before
        return response.status_code

    return send


def public_create(api):
    return api.public(lambda view, request: api.viewsets.ModelViewSet.create(view, request))  # noqa: PLW0108 - the mark needs a function of its own


def warnings(*views):
    """Return the messages of the system checks about some views, by the name that each begins with."""
    from django.core.checks import run_checks
    from django.test import override_settings
    from django.urls import path

    urls = type("Urls", (), {"urlpatterns": [path("<pk>/", each) for each in views]})
    with override_settings(ROOT_URLCONF=urls):
        found = [each for each in run_checks() if each.msg.startswith("View.")]
    assert not any(each.is_serious() for each in found)
    return {each.msg.split()[0]: each.msg for each in found}


def view_of(base, actions=ACTIONS, **attributes):
    return type("View", (base,), attributes).as_view({**actions})
