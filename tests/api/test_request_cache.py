"""A parsed request is kept from its second arrival on, within a limit."""

from ringward.api import request_cache
from ringward.api.request_cache import RequestCache


def parsed_of(keys):
    """Read the keys in order, and return those that had to be parsed."""
    parsed = []
    cache = RequestCache(lambda key: parsed.append(key) or key.upper())
    assert "".join(cache.read(key, key) for key in keys) == keys.upper()
    return "".join(parsed)


def test_a_request_is_kept_when_it_comes_again():
    assert parsed_of("abaaab") == "abab"


def test_requests_that_come_once_evict_nothing(monkeypatch):
    monkeypatch.setattr(request_cache, "max_cached_requests", lambda: 1)
    assert parsed_of("aabcdefga") == "aabcdefg"


def test_the_least_recently_used_is_evicted(monkeypatch):
    monkeypatch.setattr(request_cache, "max_cached_requests", lambda: 2)
    assert parsed_of("aabbaccab") == "aabbccb"
