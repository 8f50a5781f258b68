"""Adds Google's credentials to requests to Google Cloud.

It needs the extra ``gcp``. Google Cloud takes OTLP at its Telemetry API; its own exporters on PyPI are deprecated in
favour of that. Source: MIGRATION.md of GoogleCloudPlatform/opentelemetry-operations-python.
"""

from __future__ import annotations

import google.auth
import requests
from google.auth.credentials import Credentials
from google.auth.exceptions import GoogleAuthError
from google.auth.transport.requests import Request

from ringward.model.client_tls.session import HttpsSession
from ringward.model.errors import Misconfigured
from ringward.telemetry.destinations import Destination

_SCOPES = ("https://www.googleapis.com/auth/cloud-platform",)


class GoogleCredentials:
    """Signs requests to one URL.

    Attributes:
        project: The id of the project that the telemetry belongs to.
    """

    def __init__(self, credentials: Credentials, project: str, url: str) -> None:
        self.project = project
        self._credentials = credentials
        self._url = url
        self._request = Request(HttpsSession())

    @classmethod
    def load(cls, destination: Destination) -> GoogleCredentials:
        """Load the credentials from the destination's file, or else the application default credentials.

        This blocks.

        Raises:
            Misconfigured: There are no credentials, or no project is known.
        """
        try:
            if destination.credentials_file:
                found, project = google.auth.load_credentials_from_file(destination.credentials_file, scopes=_SCOPES)
            else:
                found, project = google.auth.default(scopes=_SCOPES)
        except (GoogleAuthError, OSError, ValueError) as error:
            raise Misconfigured(f"tracer.exporter is gcp, and there are no credentials for it: {error}") from error
        project = destination.project or project
        if not project:
            raise Misconfigured(
                "tracer.exporter is gcp, and no project is known; add google-cloud-project:ID to tracer.headers"
            )
        return cls(found, project, destination.address)

    def __call__(self, request: requests.PreparedRequest) -> requests.PreparedRequest:
        """Sign a request, first fetching a new token if the last one has expired.

        This blocks.

        Raises:
            requests.ConnectionError: No token could be fetched.
        """
        try:
            self._credentials.before_request(self._request, "POST", self._url, request.headers)
        except GoogleAuthError as error:
            raise requests.ConnectionError(f"no token for Google Cloud: {error}") from error
        return request
