"""Generates the data of three applications, on which each request shape is measured.

In all of them users are named ``u0``, ``u1`` … and the checked entities, here called resources, ``d0``, ``d1`` ….
"""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby, islice
from typing import ClassVar

from ringward.bench.operations import BATCH, Write
from ringward.bench.workloads.drive import DRIVE_SCHEMA, PERMISSIONS, DriveData
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.tuples import EntityRef, RelationTuple

PROJECTS_SCHEMA = """
entity user {}

entity team {
  relation member @user @team#member
}

entity project {
  relation lead @user
  relation contributor @team#member
  relation guest @team#member
  relation banned @user @team#member

  permission work = (lead or contributor) not banned
  permission visit = guest not banned
}

entity ticket {
  relation project @project
  relation owner @user
  relation viewer @user

  attribute locked boolean
  attribute secrecy integer
  attribute budget double

  permission view = owner or viewer or project.work or (project.visit and is_open(secrecy))
  permission edit = (owner or project.work) not locked
  permission spend = covers(budget) and (owner or project.work)
}

rule is_open(secrecy integer) {
  secrecy < 3
}

rule covers(budget double) {
  context.data.amount <= budget
}
"""

ROLES_SCHEMA = """
entity user {}

entity role {
  relation member @user
}

entity organization {
  relation admin @role#member
  relation writer @role#member
  relation reader @role#member

  permission write = admin or writer
  permission read = write or reader
}

entity record {
  relation organization @organization
  relation viewer @user

  permission view = viewer or organization.read
  permission comment = viewer or organization.write
  permission edit = organization.write
  permission delete = organization.admin
}
"""

type Fact = RelationTuple | Attribute

_CREATED_SINGLY = 2_000  # at most this many resources, in all tenants together, get a write of their own


@dataclass(frozen=True)
class Application(ABC):
    """A schema and its data, with about ``size`` tuples in all tenants together.

    Each resource has a relation ``viewer`` and a permission ``view``.

    Attributes:
        resource_type: The entity type that is checked.
        group_type: An entity type with the relation ``member``.
        permissions: The permissions of resources, each listed in proportion to how often it is checked. None of them
            reads context data.
    """

    size: int

    name: ClassVar[str]
    schema: ClassVar[str]
    resource_type: ClassVar[str]
    group_type: ClassVar[str]
    permissions: ClassVar[tuple[str, ...]]

    @property
    def tenants(self) -> int:
        """The number of tenants."""
        return 1

    @property
    @abstractmethod
    def users(self) -> int:
        """The number of users of a tenant."""

    @property
    @abstractmethod
    def groups(self) -> int:
        """The number of groups of a tenant, named ``g0``, ``g1`` …."""

    @property
    @abstractmethod
    def resources(self) -> int:
        """The number of resources of a tenant."""

    @abstractmethod
    def facts(self, tenant: int) -> Iterator[Fact]:
        """Generate the data of a tenant entity by entity, with the resources last and in order."""

    @property
    def imported(self) -> range:
        """The resources that are written in batches."""
        created = max(1, min(_CREATED_SINGLY // self.tenants, self.resources // 10))
        return range(self.resources - created)

    @property
    def created(self) -> range:
        """The resources that are created by one write each, so that each has its own snap token."""
        return range(len(self.imported), self.resources)

    def resource(self, number: int) -> EntityRef:
        """Return the resource with this number."""
        return EntityRef(self.resource_type, f"d{number}")

    def tuples(self, tenant: int = 0) -> Iterator[RelationTuple]:
        """Generate the tuples of a tenant."""
        return (fact for fact in self.facts(tenant) if isinstance(fact, RelationTuple))

    def writes(self) -> Iterator[Write]:
        """Generate the writes that store all data."""
        created = {self.resource(number).id: self.resource(number) for number in self.created}
        for tenant in range(self.tenants):
            # The facts of a created resource form a group of their own. All others have the key None, and are batched.
            for resource, facts in groupby(self.facts(tenant), lambda fact: created.get(fact.entity_id)):
                while batch := list(islice(facts, BATCH)):
                    yield Write(
                        tuple(fact for fact in batch if isinstance(fact, RelationTuple)),
                        attributes=tuple(fact for fact in batch if isinstance(fact, Attribute)),
                        tenant=tenant,
                        creates=resource,
                    )


class DriveApplication(Application):
    """The document store of ``drive.py``."""

    name = "drive"
    schema = DRIVE_SCHEMA
    resource_type = "document"
    group_type = "group"
    permissions = PERMISSIONS

    @property
    def users(self) -> int:
        """The number of users: one for every 20 tuples."""
        return DriveData(self.size).users

    @property
    def groups(self) -> int:
        """The number of groups: one for every 250 tuples."""
        return DriveData(self.size).groups

    @property
    def resources(self) -> int:
        """The number of documents."""
        return DriveData(self.size).documents

    def facts(self, tenant: int) -> Iterator[Fact]:  # noqa: ARG002 - all have the same data
        """Generate groups, folders and documents."""
        return DriveData(self.size).tuples()


class TwoDrivesApplication(DriveApplication):
    """Two tenants with the same document store; here ``size`` is that of each."""

    tenants = 2


class ProjectsApplication(Application):
    """Tickets with attributes and rules, in projects that admit nested teams and ban users and teams."""

    name = "projects"
    schema = PROJECTS_SCHEMA
    resource_type = "ticket"
    group_type = "team"
    permissions = ("view", "view", "edit")

    @property
    def users(self) -> int:
        """The number of users: one for every 20 tuples."""
        return max(10, self.size // 20)

    @property
    def groups(self) -> int:
        """The number of teams, which have about 15 users each and form binary trees of 15 teams, four deep."""
        return max(5, self.size // 100)

    @property
    def resources(self) -> int:
        """The number of tickets."""
        return self.size // 3

    def facts(self, tenant: int) -> Iterator[Fact]:
        """Generate teams, projects and tickets."""
        rng = random.Random(tenant)
        users = self.users
        teams = self.groups
        projects = max(3, self.size // 60)
        for team in range(teams):
            for user in rng.sample(range(users), min(users // 4, rng.randrange(10, 20))):
                yield RelationTuple("team", f"g{team}", "member", "user", f"u{user}")
            # Each run of 15 teams is a binary tree in heap order, whose root has place 0.
            if place := team % 15:
                parent = team - place + (place - 1) // 2
                yield RelationTuple("team", f"g{parent}", "member", "team", f"g{team}", "member")
        for project in range(projects):
            for relation in ("lead", "banned"):
                yield RelationTuple("project", f"p{project}", relation, "user", f"u{rng.randrange(users)}")
            # One project in five also bans a team.
            for relation in ("contributor", "guest", "banned")[: 3 if rng.random() < 0.2 else 2]:
                yield RelationTuple("project", f"p{project}", relation, "team", f"g{rng.randrange(teams)}", "member")
        for number in range(self.resources):
            ticket = self.resource(number)
            yield RelationTuple(*ticket, "project", "project", f"p{rng.randrange(projects)}")
            for relation in ("owner", "viewer")[: 2 if rng.random() < 0.3 else 1]:
                yield RelationTuple(*ticket, relation, "user", f"u{rng.randrange(users)}")
            yield Attribute(*ticket, "secrecy", AttributeValue(AttributeKind.INTEGER, rng.randrange(5)))
            yield Attribute(*ticket, "budget", AttributeValue(AttributeKind.DOUBLE, rng.randrange(1, 20) * 100.0))
            if rng.random() < 0.2:
                yield Attribute(*ticket, "locked", AttributeValue(AttributeKind.BOOLEAN, True))


class RolesApplication(Application):
    """Many small tenants, each an organization with three roles; half of the users have a role."""

    name = "roles"
    schema = ROLES_SCHEMA
    resource_type = "record"
    group_type = "role"
    permissions = ("view", "comment", "edit", "delete")
    users = 70
    groups = 3
    resources = 56

    @property
    def tenants(self) -> int:
        """The number of tenants: one for every 100 tuples."""
        return max(1, self.size // 100)

    def facts(self, tenant: int) -> Iterator[Fact]:
        """Generate roles, the organization and its records."""
        rng = random.Random(tenant)
        members = iter(rng.sample(range(self.users), self.users))
        for role, (relation, count) in enumerate((("admin", 3), ("writer", 12), ("reader", 20))):
            for user in islice(members, count):
                yield RelationTuple("role", f"g{role}", "member", "user", f"u{user}")
            yield RelationTuple("organization", "main", relation, "role", f"g{role}", "member")
        for number in range(self.resources):
            yield RelationTuple(*self.resource(number), "organization", "organization", "main")
            if rng.random() < 0.1:
                yield RelationTuple(*self.resource(number), "viewer", "user", f"u{rng.randrange(self.users)}")
