"""Calls the load balancer over TLS in the background, without retries, and records wrong answers and failed calls."""

import http.client
import itertools
import random
import socket
import ssl
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from threading import Event
from typing import NamedTuple

import grpc
from google.protobuf import json_format

from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from tests.deploy.systemd.machines import BALANCER_FROM_TESTS, until
from tests.support.client import check_request, tuple_message

SCHEMA = """
entity user {}
entity folder { relation viewer @user }
entity document {
    relation parent @folder
    permission view = parent.viewer
}
"""
TENANTS = [f"tenant-{number}" for number in range(8)]

_NAME = "authz.example.com"
_DOCUMENTS, _FOLDERS = 200, 5
_TIMEOUT_S = 60
_CALLS = {  # the gRPC method, the REST path, and the response
    pb.PermissionCheckRequest: ("Permission/Check", "permissions/check", pb.PermissionCheckResponse),
    pb.SchemaWriteRequest: ("Schema/Write", "schemas/write", pb.SchemaWriteResponse),
    pb.DataWriteRequest: ("Data/Write", "data/write", pb.DataWriteResponse),
    pb.DataDeleteRequest: ("Data/Delete", "data/delete", pb.DataDeleteResponse),
}


class CallFailed(Exception):
    """A call got no answer, or an error."""


class Failure(NamedTuple):
    caller: int
    began_s: float
    text: str


class GrpcCaller:
    """resends: lets gRPC send a call again that no server has seen, as it does by default."""

    def __init__(self, ca, key, *, resends=False):
        options = [("grpc.ssl_target_name_override", _NAME), ("grpc.enable_http_proxy", 0)]
        options.append(("grpc.enable_retries", int(resends)))
        credentials = grpc.ssl_channel_credentials(ca.encode())
        self._channel = grpc.secure_channel(f"{BALANCER_FROM_TESTS}:3478", credentials, options)
        self._metadata = [("authorization", f"Bearer {key}")]
        self.close = self._channel.close

    def call(self, request):
        method, _, response = _CALLS[type(request)]
        send = self._channel.unary_unary(f"/base.v1.{method}", response_deserializer=response.FromString)
        try:
            return send(request.SerializeToString(), metadata=self._metadata, timeout=_TIMEOUT_S)
        except grpc.RpcError as error:
            raise CallFailed(f"{method}: {error.code().name} {error.details()}") from error


class RestCaller(http.client.HTTPConnection):
    def __init__(self, ca, key):
        super().__init__(_NAME)
        self._tls = ssl.create_default_context(cadata=ca)
        self._headers = {"authorization": f"Bearer {key}", "content-type": "application/json"}

    def connect(self):
        plain = socket.create_connection((BALANCER_FROM_TESTS, 3476), _TIMEOUT_S)
        self.sock = self._tls.wrap_socket(plain, server_hostname=_NAME)

    def call(self, request):
        _, path, response = _CALLS[type(request)]
        try:
            self.request(
                "POST", f"/v1/tenants/{request.tenant_id}/{path}", json_format.MessageToJson(request), self._headers
            )
            answer = self.getresponse()
            text = answer.read().decode()
        except (OSError, http.client.HTTPException) as error:
            self.close()
            raise CallFailed(f"{path}: {error!r}") from error
        if answer.status != 200:
            raise CallFailed(f"{path}: {answer.status} {text}")
        return json_format.Parse(text, response(), ignore_unknown_fields=True)


class Callers:
    """Six callers, each with one call in progress at most. User ``uN`` views the documents of folder N."""

    def __init__(self, ca, key):
        self._credentials = (ca, key)
        self._users = itertools.count()
        self._answers = Counter()
        self.wrong = []
        self.failed = []

    @classmethod
    def with_data(cls, first_machine):
        """Make callers with the guide's key, and write the data that they check."""
        made = cls(first_machine.run("cat /etc/ringward/ca.crt"), first_machine.run("cat ~/ringward/admin.key").strip())
        made._write_data()
        return made

    def _write_data(self):
        rows = [f"document:{number}#parent@folder:{number % _FOLDERS}" for number in range(_DOCUMENTS)]
        rows += [f"folder:{number}#viewer@user:u{number}" for number in range(_FOLDERS)]
        with closing(GrpcCaller(*self._credentials)) as caller:
            for tenant in TENANTS:
                caller.call(pb.SchemaWriteRequest(tenant_id=tenant, schema=SCHEMA))
                caller.call(pb.DataWriteRequest(tenant_id=tenant, metadata={}, tuples=map(tuple_message, rows)))

    @contextmanager
    def running(self, *, resends=False):
        """Check, grant and revoke while the context lasts, and for some more answers before and after it.

        resends: as for a GrpcCaller.
        """
        stop = Event()
        self.failed.clear()
        kinds = (partial(GrpcCaller, resends=resends), RestCaller)
        jobs = list(itertools.product(kinds, (self._read, self._read, self._grant_and_revoke)))
        with ThreadPoolExecutor(len(jobs)) as pool:
            workers = [pool.submit(self._repeat, number, *job, stop) for number, job in enumerate(jobs)]
            try:
                self._wait_for_answers(len(jobs))
                yield
                self._wait_for_answers(len(jobs))
            finally:
                stop.set()
        for worker in workers:
            worker.result()

    def _wait_for_answers(self, count):
        before = self._answers.copy()
        until(lambda: all(self._answers[each] >= before[each] + 24 for each in range(count)), "all callers get answers")

    def _repeat(self, number, kind, job, stop):
        with closing(kind(*self._credentials)) as caller:

            def call(request):
                began_s = time.monotonic()
                try:
                    response = caller.call(request)
                except CallFailed as error:
                    self.failed.append(Failure(number, began_s, str(error)))
                    raise
                self._answers[number] += 1
                return response

            while not stop.wait(0.02):
                with suppress(CallFailed):
                    job(call, random.choice(TENANTS))

    def _read(self, call, tenant):
        document, user = random.randrange(_DOCUMENTS), random.randrange(_FOLDERS)
        self._expect(call, tenant, f"document:{document}#view@user:u{user}", is_allowed=document % _FOLDERS == user)

    def _grant_and_revoke(self, call, tenant):
        """Each check follows a write that another node may have taken. After a failure, a new user starts over."""
        user = f"w{next(self._users)}"
        question = f"document:0#view@user:{user}"
        granted = {"entity": {"type": "folder", "ids": ["0"]}, "subject": {"type": "user", "ids": [user]}}
        self._expect(call, tenant, question, is_allowed=False)
        call(pb.DataWriteRequest(tenant_id=tenant, metadata={}, tuples=[tuple_message(f"folder:0#viewer@user:{user}")]))
        self._expect(call, tenant, question, is_allowed=True)
        call(pb.DataDeleteRequest(tenant_id=tenant, tuple_filter=granted, attribute_filter={}))
        self._expect(call, tenant, question, is_allowed=False)

    def _expect(self, call, tenant, question, *, is_allowed):
        if (call(check_request(question, tenant=tenant)).can == CHECK_RESULT_ALLOWED) != is_allowed:
            self.wrong.append(f"{tenant}: {question} should be {is_allowed}")
