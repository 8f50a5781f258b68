"""A file with a mistake is refused with its line, and never read as something else."""

import pytest

from ringward.model.errors import InvalidRequest
from ringward.tools.documents.documents import SourceDocument
from ringward.tools.sync.file import WhereTest, read_sync_file
from tests.support.seeds import seeded
from tests.tools.sync.application import FILE


def read(text):
    return read_sync_file(SourceDocument("sync.yaml", text))


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("where:", "wehre:", "7: unknown key 'wehre'; did you mean 'where'"),
        ("    ends: endsAt", "    where: {a: 1}", "9: .*where"),
        ("revokedAt: null", "revokedAt: ", "7: expected a single value, or null"),
        ("revokedAt: null", "revokedAt: []", "7: 'revokedAt' is empty"),
        ("revokedAt: null", "revokedAt: {gt: 1}", "7: unknown key 'gt'"),
        ("{revokedAt: null}", "revokedAt IS NULL", "7: expected a map for 'where'"),
        ("BANNED: banned", "BANNED: ", "10: expected a single value"),
        ("#{role}", "#viewer", "6: 'roles' and a template"),
        ("#{role}", "#is_{role}", "11: .*only the ids"),
        ("@user:{userId}", "@{kind}:{userId}", "11: .*only the ids"),
        ("@user:{userId}", "@{subject}", "11: .*only the ids"),
        ("{userId}", "{a}-{b}", "11: .*several columns"),
        ("document:{id}$", "document:1$", "5: no id"),
        ("|{isPublic}", "|x{isPublic}", "5: the value"),
        ("  - table: Share", "    ends: x\n  - table: Share", "4: an attribute cannot start or end"),
        ("User.id", "User", "2: expected TABLE.COLUMN"),
        ("ends: endsAt", "tenant: ", "9: expected a column"),
    ],
)
def test_a_mistake_is_named(old, new, message):
    with pytest.raises(InvalidRequest, match=f"^sync.yaml:{message}"):
        read(FILE.replace(old, new))


def test_values_keep_their_spelling():
    entry = read(
        FILE.replace("revokedAt: null", 'a: [no, 007, "null", ~], b: {not: 1.10}').replace("VIEWER", "on")
    ).tables[1]
    assert entry.where == [WhereTest("a", ["no", "007", "null", None], False), WhereTest("b", ["1.10"], True)]
    assert entry.roles["on"] == "viewer"


def test_a_damaged_file_is_read_or_refused():
    random = seeded("sync file")
    refused = 0
    for _ in range(500):
        at = random.randrange(len(FILE))
        try:
            read(FILE[:at] + random.choice(["", *"{}[]:#@$|*,.-\"' \n", "null"]) + FILE[at + random.randrange(4) :])
        except InvalidRequest as error:
            refused += str(error).startswith("sync.yaml:")
    assert 100 < refused < 500
