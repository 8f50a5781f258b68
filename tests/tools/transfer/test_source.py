"""The shortcuts for usual rows agree with the general parser and checks."""

from itertools import product

from ringward.model.identifiers import id_fault
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.tools.client.data_text import parse_item
from ringward.tools.transfer.source import RowRules, plain_relationship

IDS = ["1", "", "*", "a:b", "a@b.c", "a#b", "a$b|string:c", "a b", "é", "a\n", "x" * 1024, "x" * 1025, "é" * 513]


def test_a_plain_relationship_is_what_the_general_parser_reads():
    endings = ["", "#member", "#...", "#", "#a:b", " until 2099-01-01T00:00Z"]
    texts = [f"doc:{entity}#owner@team:{subject}{ending}" for entity, subject, ending in product(IDS, IDS, endings)]
    plain = [text for text in texts if plain_relationship(text)]
    assert {"doc:a:b#owner@team:a@b.c#member", "doc:1#owner@team:*"} < set(plain)
    assert list(map(plain_relationship, plain)) == list(map(parse_item, plain))


def test_a_relationship_has_the_fault_of_its_first_invalid_id():
    for entity, subject in product(IDS, IDS):
        item = Relationship(RelationTuple("doc", entity, "owner", "user", subject))
        assert RowRules(None).fault_of(item) == (id_fault(entity) or id_fault(subject))
