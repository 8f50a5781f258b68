"""``ringward bench application`` measures each of its figures."""

from ringward.bench.suites import application


async def test_all_figures_are_measured_on_a_small_application(tmp_path, monkeypatch):
    monkeypatch.setattr(application, "_ROUNDS", 2)
    monkeypatch.setattr(application, "_LOOKUP_ROUNDS", 1)
    names = [figure.name async for figure in application.measure(tmp_path, rows=4_000)]
    assert [name for name in names if "page" in name] == [f"page and count of {n} rows, ms" for n in (50, 100, 2000)]
    assert len(names) == 14
