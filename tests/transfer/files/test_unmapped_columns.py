import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.transfer.files.unmapped_columns import UnmappedColumn


def holds_date(cell, name):
    return UnmappedColumn(name).limit_in(cell) == "dates"


@pytest.mark.parametrize(
    "cell",
    [
        *("2021-03-31", "2021-03-31T00:00:00Z", "2021-03-31 17:00:00+01", "2021/3/31", "20210331T170000Z", "2021-03"),
        *(
            "31/03/2021",
            "3/31/21",
            "31.03.2021",
            "31. 3. 2021",
            "31-Mar-21",
            "31 March 2021",
            "31. März 2021",
            "Mar-21",
        ),
        *("March 31, 2021", "March 2021", "Wed, 31 Mar 2021 17:00:00 GMT", "2021年3月31日", "20210331", "1617148800"),
        *("44286", "44286,5", "6-May", "6. Mai", "5/6", "Q3 2027", "30 days", "P30D", "17:00", "never", "########"),
        *("1617148800000", '["2021-01-01","2022-01-01")', "ends 2021-03-31.", '{"until": "2021-03-31"}'),
    ],
)
def test_dates_are_recognized(cell):
    assert holds_date(cell, "x")


@pytest.mark.parametrize(
    "cell",
    [
        "ann",
        "May",
        "7",
        "1.2.3",
        "10.0.12.14",
        "v1.2.10",
        "0b9f6f0e-2021-4e55-9a3b-5d2f4c6e8a10",
        "555-12-3456-7",
    ],
)
def test_non_dates_are_not_recognized(cell):
    assert not holds_date(cell, "x")


def test_the_column_name_decides_whether_a_number_is_a_date():
    assert [holds_date("44286", name) for name in ("end", "last day", "rank")] == [True, True, False]
    assert [holds_date("1617148800", name) for name in ("x", "account id", "phone")] == [True, False, False]


def test_dates_of_past_events_limit_nothing():
    assert not any(holds_date("2021-03-31", name) for name in ("createdAt", "last modified", "date added", "timestamp"))
    assert all(holds_date("2021-03-31", name) for name in ("date", "end", "updated until", "granted thru", "last"))


def test_a_serial_number_is_a_date_among_placeholders_but_not_among_other_numbers():
    assert any(map(UnmappedColumn("x").limit_in, ["0", "99999", "0", "44286"]))
    assert not any(map(UnmappedColumn("x").limit_in, ["1", "2", "3", "4", "44286"]))


@pytest.mark.parametrize(
    "pair",
    [
        *("status=3", "accountState=x", "status_id=2", "is_approved=0", "cancelled_by=ann", "user_active=N"),
        *("x=Revoked", "x=ACCESS_REVOKED", "x=not approved", "note=revoked by the owner", 'x={"status": 3}'),
        *('x=["pending"]', "Offboarding=soon", "contract end=TBD", "hours=8", "hr_code=REVOKED"),
        *("return_by=6-May", "end_date_key=20210331"),
    ],
)
def test_states_and_times_are_recognized_by_name_or_value(pair):
    name, cell = pair.split("=")
    assert UnmappedColumn(name).limit_in(cell)


@pytest.mark.parametrize(
    "pair",
    [
        *("id=44286", "zip=44286", "name=June May", "title=Deleted Items", "contact=jan-12@example.com", "public=true"),
        *("note=asked about the blocked door", "approved_by=ann", "billing_state=CA", "end_user=u12", "status="),
        *("statement=x", "front_end=web", "time_zone=UTC+1", "department=Sales", 'x={"color": "red"}'),
    ],
)
def test_harmless_columns_raise_no_alarm(pair):
    name, cell = pair.split("=")
    assert not UnmappedColumn(name).limit_in(cell)


@given(st.text(), st.text())
def test_any_cell_can_be_examined(name, cell):
    assert UnmappedColumn(name).limit_in(cell) in ("", "dates", "states")


@pytest.mark.parametrize(
    "pair",
    [
        *("status=ACTIVE", "accountState=enabled", "approval_status=approved", "is_approved=1", "user_active=Y"),
        *("archived=false", "isLocked=0", "isblocked=no", "membership=active", "Zustand=aktiv", "contract end=never"),
    ],
)
def test_values_that_are_known_to_grant(pair):
    name, cell = pair.split("=")
    assert UnmappedColumn(name).grants(cell)


@pytest.mark.parametrize(
    "pair",
    [
        *("status=1", "status=false", "status=not active", "status=active?", "status=", "approved=no", "archived=true"),
        *("blocked=active", "ban_status=active", "revocation=approved", "previous_status=active", "not_active=true"),
        *("not_blocked=false", "invalid=true", "invited=false", "start=never", "current_status=1", "=active"),
    ],
)
def test_values_that_are_not_known_to_grant(pair):
    name, cell = pair.split("=")
    assert not UnmappedColumn(name).grants(cell)
