"""Which web pages may call the REST API."""

import pytest

from ringward.api.settings import RestSettings
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.rest import CAN, CHECK, check_by, served

PREFLIGHT = {"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "authorization,content-type"}
LISTED = RestSettings(port=0, cors_origins=("https://app.example.com", "https://*.example.org"))


async def allow(_request):
    return pb.PermissionCheckResponse(can=base.CHECK_RESULT_ALLOWED)


async def status_of(headers, **options):
    async with served(check_by(allow), **options) as rest:
        return (await rest.post(CHECK, CAN, headers=headers)).status


@pytest.mark.parametrize("settings", [RestSettings(port=0), LISTED], ids=["default", "others listed"])
@pytest.mark.parametrize(
    "origin",
    [
        "https://news.example",
        "https://example.org.news.example",
        "http://app.example.com",
        "http://localhost:1",
        "http://127.0.0.1",
        "null",
        "http://[",
        "",
    ],
)
async def test_a_request_from_another_origin_is_refused_before_it_runs(settings, origin):
    calls = []

    async def record(request):
        calls.append(request)
        return await allow(request)

    headers = {"Origin": origin, "Content-Type": "text/plain"}
    async with served(check_by(record), settings=settings) as rest:
        answers = [
            await rest.post(CHECK, CAN, headers=headers),
            await rest.post("/access/v1/evaluation", {}, headers=headers),
            await rest.call("OPTIONS", CHECK, headers=headers | PREFLIGHT),
            await rest.call("GET", "/openapi.json", headers=headers),
        ]
        assert not calls
        assert (await rest.post(CHECK, CAN)).status == 200
    for answer in answers:
        assert answer.status == 403
        assert "server.http.cors_allowed_origins" in answer.body["message"]
        assert "Access-Control-Allow-Origin" not in answer.headers


@pytest.mark.parametrize("host", ["localhost:3476", "LOCALHOST", "127.0.0.1:3476", "10.0.0.1", "[::1]:3476"])
async def test_the_nodes_own_page_may_call_under_localhost_or_an_ip_address(host):
    assert await status_of({"Origin": f"http://{host.lower()}", "Host": host}) == 200


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://news.example:3476", "Host": "news.example:3476"},
        {"Origin": "http://localhost.news.example", "Host": "localhost.news.example"},
        {"Origin": "https://news.example", "Host": "ringward:3476", "Sec-Fetch-Site": "same-origin"},
    ],
)
async def test_a_page_under_another_name_is_the_nodes_own_only_if_callers_need_keys(headers):
    assert await status_of(headers) == 403
    assert await status_of(headers, asks_for_tokens=True) == 200


async def test_another_origin_is_refused_also_if_callers_need_keys():
    headers = {"Origin": "https://news.example", "Host": "authz.example", "Sec-Fetch-Site": "same-site"}
    assert await status_of(headers, asks_for_tokens=True) == 403


@pytest.mark.parametrize("url", ["https://authz.example", "https://Authz.example:443/ringward/"])
async def test_the_public_url_is_the_nodes_own_behind_any_proxy(url):
    settings = RestSettings(port=0, public_url=url)
    assert await status_of({"Origin": "https://authz.example", "Host": "ringward:3476"}, settings=settings) == 200
    for other in ("http://authz.example", "https://authz.example:8443"):
        assert await status_of({"Origin": other, "Host": "ringward:3476"}, settings=settings) == 403


async def test_a_star_allows_any_origin():
    origin = {"Origin": "https://app.example.com"}
    async with served(check_by(allow), settings=RestSettings(port=0, cors_origins=("*",))) as rest:
        preflight = await rest.call("OPTIONS", CHECK, headers=origin | PREFLIGHT)
        answer = await rest.post(CHECK, CAN, headers=origin)
        refusal = await rest.post(CHECK, {}, headers=origin)
    assert (preflight.status, preflight.body, answer.status) == (204, "", 200)
    assert preflight.headers["Access-Control-Allow-Methods"] == "GET, POST, HEAD, PATCH, DELETE, PUT"
    assert preflight.headers["Access-Control-Allow-Headers"] == "authorization,content-type"
    for found in (preflight, answer, refusal):
        assert found.headers["Access-Control-Allow-Origin"] == "*"
        assert "Origin" in found.headers["Vary"]


@pytest.mark.parametrize("origin", ["https://app.example.com", "https://b.pages.example.org"])
async def test_listed_origins_may_send_credentials(origin):
    settings = RestSettings(port=0, cors_origins=LISTED.cors_origins, cors_headers=("Authorization",))
    async with served(check_by(allow), settings=settings) as rest:
        preflight = await rest.call("OPTIONS", CHECK, headers={**PREFLIGHT, "Origin": origin})
        answer = await rest.post(CHECK, CAN, headers={"Origin": origin})
    assert answer.status == 200
    for found in (preflight, answer):
        assert found.headers["Access-Control-Allow-Origin"] == origin
        assert found.headers["Access-Control-Allow-Credentials"] == "true"
    assert "Authorization" in preflight.headers["Access-Control-Allow-Headers"]
