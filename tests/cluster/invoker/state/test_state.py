"""The specification of ``choose_state``, as tables.

The head is commit 20, and was read 3 s ago unless it is fresh. The horizon is commit 10. An outcome is:

    token, head        the snapshot of the answer; ``stale`` is a head that was not read for the call
    replaced           the head, and the caller is told so
    unconfirmed        the token's snapshot, which only the store can vouch for
    read:…             what must be read first
    expired, invalid, unavailable, no-schema        an error
"""

from base64 import b64encode

import pytest

from ringward.cluster.invoker.state.state import Known, Missing, PeerTerms, StateRequest, TokenUse, choose_state
from ringward.cluster.tenants.heads.schedule_window import ScheduleWindow
from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.model.current_call import StalenessBound
from ringward.model.errors import InvalidRequest, NotFound, SnapshotExpired, Unavailable
from ringward.model.snapshot import DatabaseId, Epochs, Snapshot, decode_snap_token, encode_snap_token
from ringward.storage.versions import StoreHead

at = Snapshot.at_commit
DATABASE, HEAD = DatabaseId(7, "a"), at(20, 2)
EPOCHS = Epochs(2, {1: Snapshot(14, 17, frozenset({14}))})  # a restore has lost commit 14, and those after 16
ERRORS = {SnapshotExpired: "expired", InvalidRequest: "invalid", Unavailable: "unavailable", NotFound: "no-schema"}
TOKENS = {
    "token": encode_snap_token(at(15, 1), 7),
    "lost": encode_snap_token(at(17, 1), 7),
    "lost-late": encode_snap_token(at(15, 1)._replace(late=(14,)), 7),
    "lost-epoch": encode_snap_token(at(15, 3), 7),
    "collected-epoch": encode_snap_token(at(5, 4), 7),
    "unmarked": encode_snap_token(at(15)),
    "collected": encode_snap_token(at(5), 7),
    "ahead": encode_snap_token(at(25), 7),
    "foreign": encode_snap_token(at(15), 8),
    "permify": b64encode(b"15:15:16:15").decode(),
    "malformed": "?",
}
READ_AHEAD = ScheduleWindow(HEAD)
READ_AHEAD.through = 1100
OF_TENANT = {
    "ending": {"due_at": 1002, "schedule": READ_AHEAD},
    "erased": {"deleted_by": 18},
    "times": {"timed_by": 12},  # before the token
    "ended": {"timed_by": 18},  # a relationship has ended since the token
    "due": {"due_at": 999},
    "wrote": {"written_at": 101},
    "no-schema": {"schema_version": ""},
}
OF_REQUEST = {
    "version": {"schema_version": "v1"},
    "bound": {"bound": StalenessBound(5, 0)},
    "short-bound": {"bound": StalenessBound(1, 1)},
    "outage-bound": {"bound": StalenessBound(0, 5)},
    "store-refused": {"is_token_expired": True},
    "at-token": {"terms": PeerTerms(DATABASE, None, "v1")},
    "at-15": {"terms": PeerTerms(DATABASE, at(15), "v1")},
    "at-25": {"terms": PeerTerms(DATABASE, at(25), "v1")},
    "other-schema": {"terms": PeerTerms(DATABASE, at(15), "v0")},
    "other-timeline": {"terms": PeerTerms(DatabaseId(7, "b"), at(15), "v1")},
    "any-exact": {"terms": PeerTerms(DATABASE, at(25), "v1", accepts_lease=True)},
    "any-exact-v2": {"terms": PeerTerms(DATABASE, at(25), "v2", accepts_lease=True)},
    "any-exact-b": {"terms": PeerTerms(DatabaseId(7, "b"), at(25), "v1", accepts_lease=True)},
    "owner-chooses": {"terms": PeerTerms(DATABASE, None, "")},
} | {name: {"snap_token": token} for name, token in TOKENS.items()}
OF_NODE = {
    "leased": {"is_leased": True},
    "fresh": {"is_fresh": True},
    "unknown": {"tenant": None},
    "outage": {"is_writer_lost": True},
    "read-failed": {"head_error": Unavailable("down")},
    "no-times": {"has_times": False},
}

WITH_A_FRESH_HEAD = """
                          QUESTION  AT_LEAST  FILTER    FURTHER_PAGE PAST      ROWS     CURRENT_ROWS
fresh                     head      head      head      head         head      head     head
fresh,no-schema           no-schema no-schema no-schema no-schema    no-schema head     head
fresh,token               token     head      head      token        token     token    token
fresh,unmarked            token     head      head      token        token     token    token
fresh,token,times         token     head      head      token        token     token    token
fresh,token,ended         replaced  head      head      replaced     token     token    replaced
fresh,token,due           replaced  head      head      replaced     token     token    read:ALL_TRANSITIONS
fresh,token,erased        replaced  head      head      expired      expired   expired  expired
fresh,collected           replaced  head      head      expired      expired   expired  expired
fresh,collected-epoch     replaced  replaced  replaced  expired      expired   expired  expired
fresh,ahead               replaced  replaced  replaced  expired      expired   expired  expired
fresh,lost                replaced  replaced  replaced  expired      expired   expired  expired
fresh,lost,ended          replaced  replaced  replaced  expired      expired   expired  expired
fresh,lost-late           replaced  replaced  replaced  expired      expired   expired  expired
fresh,lost-epoch          replaced  replaced  replaced  expired      expired   expired  expired
fresh,foreign             replaced  replaced  replaced  invalid      invalid   invalid  invalid
fresh,permify             replaced  replaced  replaced  invalid      invalid   replaced replaced
fresh,malformed           invalid   invalid   invalid   invalid      invalid   invalid  invalid
"""
WITH_AN_OLDER_HEAD = """
                          QUESTION            AT_LEAST            ROWS                CURRENT_ROWS
version                   read:HEAD           read:HEAD           read:HEAD           read:HEAD
bound                     stale               stale               stale               stale
short-bound               read:HEAD           read:HEAD           read:HEAD           read:HEAD
bound,wrote               read:HEAD           read:HEAD           read:HEAD           read:HEAD
bound,due                 read:HEAD           read:HEAD           read:HEAD           read:HEAD
bound,ending              read:HEAD           read:HEAD           read:HEAD           read:HEAD
bound,no-schema           read:HEAD           read:HEAD           stale               stale
outage-bound              read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE
bound,token               read:HEAD           read:HEAD           unconfirmed         read:TIMES
unknown,token,no-times    read:HEAD           read:HEAD           unconfirmed         unconfirmed
token,times               read:HEAD           read:HEAD           unconfirmed         read:HEAD
"""
WITH_A_LEASED_HEAD = """
                          QUESTION  AT_LEAST  FILTER    FURTHER_PAGE
leased                    head      head      head      head
leased,bound              head      head      head      head
leased,no-schema          read:HEAD read:HEAD read:HEAD read:HEAD
leased,token              token     head      head      token
leased,token,ended        replaced  head      head      replaced
leased,token,ending       replaced  head      head      replaced
leased,token,erased       replaced  head      head      read:HEAD
leased,ahead              read:HEAD read:HEAD read:HEAD read:HEAD
leased,ahead,version      read:HEAD read:HEAD read:HEAD read:HEAD
leased,lost               read:HEAD read:HEAD read:HEAD read:HEAD
leased,permify            replaced  replaced  replaced  invalid
"""
IN_AN_OUTAGE = """
                                    QUESTION    AT_LEAST    FILTER      PAST        CURRENT_ROWS
outage                              read:HEAD   read:HEAD   read:HEAD   read:HEAD   read:HEAD
outage,read-failed                  unavailable unavailable unavailable unavailable unavailable
outage,outage-bound                 stale       stale       stale       stale       stale
outage,outage-bound,unknown         read:HEAD   read:HEAD   read:HEAD   read:HEAD   read:HEAD
outage,outage-bound,token           token       stale       stale       token       read:TIMES
outage,outage-bound,token,no-times  token       stale       stale       token       unconfirmed
outage,outage-bound,token,times     token       stale       stale       token       read:HEAD
outage,outage-bound,token,ended     replaced    stale       stale       token       read:HEAD
outage,outage-bound,token,erased    replaced    stale       stale       read:HEAD   read:TIMES
outage,outage-bound,collected       replaced    stale       stale       read:HEAD   read:TIMES
outage,short-bound,token            read:HEAD   read:HEAD   read:HEAD   read:HEAD   read:TIMES
outage,outage-bound,due             read:HEAD   read:HEAD   read:HEAD   read:HEAD   read:HEAD
outage,outage-bound,ending          stale       stale       stale       read:HEAD   read:HEAD
outage,outage-bound,token,ending    replaced    stale       stale       token       read:HEAD
outage,outage-bound,ahead,times     unavailable unavailable unavailable unconfirmed read:HEAD
outage,outage-bound,lost-epoch      read:TIMES  read:HEAD   read:HEAD   unconfirmed read:TIMES
outage,outage-bound,ahead,no-times  unconfirmed unconfirmed read:HEAD   unconfirmed unconfirmed
outage,outage-bound,lost,no-times   unconfirmed read:HEAD   read:HEAD   unconfirmed unconfirmed
read-failed,token,no-times          unavailable unavailable unavailable unavailable unconfirmed
read-failed,token,no-times,version  unconfirmed unavailable unavailable unconfirmed unconfirmed
read-failed,token,times,version     unavailable unavailable unavailable unconfirmed unavailable
"""
FORWARDED_AND_RETRIED = """
                              QUESTION            AT_LEAST
at-15                         head                head
at-15,foreign                 head                head
at-15,due                     commit-15           commit-15
other-schema                  commit-15           commit-15
at-token,token                token               token
at-token,collected            expired             expired
at-25                         read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE
at-token,lost,fresh           unavailable         unavailable
at-25,fresh                   unavailable         unavailable
at-15,outage                  unavailable         unavailable
other-timeline                read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE
other-timeline,fresh          unavailable         unavailable
any-exact,leased              head                head
any-exact,leased,token        head                head
any-exact,leased,permify      head                head
any-exact                     read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE
any-exact,leased,ahead        read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE
any-exact-v2,leased           read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE
any-exact-b,leased            read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE
at-25,leased                  read:HEAD_OR_OUTAGE read:HEAD_OR_OUTAGE
owner-chooses,fresh,token     token               head
fresh,token,store-refused     replaced            replaced
fresh,due                     head                head
"""


def rows_of(*tables):
    for table in tables:
        uses, *rows = (line.split() for line in table.strip().splitlines())
        for facts, *outcomes in rows:
            yield pytest.param(facts.split(","), dict(zip(uses, outcomes, strict=True)), id=facts)


def outcome_of(facts, use):
    def fields(options, **defaults):
        return defaults | {name: value for each in facts for name, value in options.get(each, {}).items()}

    assert {*facts} <= {*OF_TENANT, *OF_REQUEST, *OF_NODE}
    reading = HeadReading(StoreHead("a", HEAD, at(10), "", EPOCHS), read_at=100, time=1000)
    tenant = TenantHead("t1", DATABASE, reading, HEAD, 0, **fields(OF_TENANT, schema_version="v1"))
    wanted = StateRequest("t1", use=TokenUse[use], **fields(OF_REQUEST))
    known = Known(DATABASE, now=103, **fields(OF_NODE, tenant=tenant, is_fresh=False))
    try:
        state = choose_state(wanted, known)
    except tuple(ERRORS) as error:
        return ERRORS[type(error)]
    if isinstance(state, Missing):
        return f"read:{state.name}"
    if state.is_at_token:
        assert state.snapshot == decode_snap_token(wanted.snap_token)
        return "token" if state.database else "unconfirmed"
    if state.snapshot.xmax != HEAD.xmax:
        return f"commit-{state.snapshot.xmax - 1}"
    assert state.snapshot.time == (1000 if "due" in facts else 1003 if "ending" in facts else 0)
    return "replaced" if state.is_token_replaced else {None: "head", 3: "stale"}[state.age_s]


@pytest.mark.parametrize(
    ("facts", "outcomes"),
    [*rows_of(WITH_A_FRESH_HEAD, WITH_AN_OLDER_HEAD, WITH_A_LEASED_HEAD, IN_AN_OUTAGE, FORWARDED_AND_RETRIED)],
)
def test_the_state_of_a_request(facts, outcomes):
    assert {use: outcome_of(facts, use) for use in outcomes} == outcomes
