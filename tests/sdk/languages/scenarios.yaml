# What the clients in Python, TypeScript and Go all do. Each scenario has a new tenant with this schema.
#
# A step is one call as in driver.py, with these further keys:
#   gives   the result; fields that it leaves out are not compared
#   fails   the kind of error, or its fields; says: a part of its text
#   faults  what the proxy does to the calls (proxies.py); calls: how many reach it
#   sends   headers that the last call has; null for one that it lacks
#   save    a variable for the snap token, version or cursor of the result
#   each    the step runs once for each of these values of $each
# {repeat: N, of: …} is a list in which $n counts from 00000. $long has 1000 letters, and $any matches any value.

keys:
  - {name: admin, key: the-key-of-the-admin, roles: [admin], tenants: ["*"]}
  - {name: checker, key: a-key-for-checks-only, roles: [check], tenants: ["t-*"]}
  - {name: reader, key: a-key-for-reads-only, roles: [read], tenants: ["t-*"]}

schema: |
  entity user {}
  entity team { relation member @user }
  entity document {
    relation owner @user
    relation viewer @user @user:* @team#member
    relation blocked @user
    attribute public boolean
    attribute level integer
    attribute price double
    attribute title string
    attribute flags boolean[]
    attribute levels integer[]
    attribute prices double[]
    attribute tags string[]
    permission edit = owner
    permission view = (owner or viewer or public) not blocked
    permission print = cleared(level)
  }
  rule cleared(level integer) { context.data.person.clearance >= level }

values:
  - &ann_owns {entity: "document:plan", relation: owner, subject: "user:ann"}
  - &bob_owns {entity: "document:plan", relation: owner, subject: "user:bob"}
  - &team_views {entity: "document:plan", relation: viewer, subject: {set: "team:sales", relation: member}}
  - &all_view {entity: "document:plan", relation: viewer, subject: {everyone: user}}
  - &level {entity: "document:plan", attribute: level, value: 3, kind: integer}
  - &ann {subject: "user:ann", permission: view, entity: "document:plan"}
  - &bob {subject: "user:bob", permission: view, entity: "document:plan"}
  - &documents {subject: "user:ann", permission: view, entity_type: document}
  - &viewers {subject_type: user, permission: view, entity: "document:plan"}
  - &plan {entity: "document:plan"}

scenarios:
  checks:
    - write: {facts: [*ann_owns, *team_views]}
    - {check: *ann, gives: true, calls: 1}
    - {check: *bob, gives: false, calls: 1}
    - {check: {<<: *ann, subject: {set: "team:sales", relation: member}}, gives: true}
    - require: *ann
    - {require: *bob, fails: Denied, says: "user:bob"}
    - {explain: *ann, gives: {allowed: true, evidence: [*ann_owns]}}
    - {explain: *bob, gives: {allowed: false}}

  context:
    - write: {facts: [*level]}
    - {check: {<<: *ann, permission: print, context: {person: {clearance: 3, more: [null, true, 1.5, é]}}}, gives: true}
    - {check: {<<: *ann, permission: print, context: {person: {clearance: 2}}}, gives: false}
    - {check: {<<: *ann, permission: print}, fails: CallFailed, says: person}
    - {check: {<<: *ann, permission: print, context: {person: {clearance: 9007199254740995}}}, fails: Other, calls: 0}
    - {check: {<<: *bob, contextual: [*bob_owns]}, gives: true}
    - {check: {<<: *bob, contextual: [{<<: *plan, attribute: public, value: true, kind: boolean}]}, gives: true}
    - {check: {<<: *bob, contextual: [{<<: *bob_owns, ends_at: 1000}]}, fails: Other, calls: 0}
    - {check: *bob, gives: false}

  snap tokens:
    - {write: {facts: [*ann_owns]}, save: $granted}
    - {delete: {selections: [*ann_owns]}, gives: {deleted: 1}}
    - {check: *ann, gives: false}
    - {check: {<<: *ann, snap_token: $granted}, gives: false}
    - {lookup_entities: {<<: *documents, snap_token: $granted}, gives: []}
    - {lookup_entities: {<<: *documents, snap_token: nonsense}, fails: {kind: CallFailed, code: INVALID_ARGUMENT}}
    - {check: {<<: *ann, snap_token: nonsense}, fails: {kind: CallFailed, code: INVALID_ARGUMENT}}

  a mistyped permission is not a wrong tenant:
    - check: {<<: *ann, permission: veiw}
      fails: {kind: CallFailed, code: NOT_FOUND, reason: ERROR_CODE_SCHEMA_NOT_FOUND, outside_schema: true}
      says: has no permission 'veiw'
      calls: 1
    - {require: {<<: *ann, permission: veiw}, fails: CallFailed}
    - using: {tenant: $tenant-other}
    - {check: *ann, fails: {reason: ERROR_CODE_SCHEMA_NOT_FOUND, outside_schema: false}, says: $tenant-other}

  bulk checks:
    - write: {facts: {repeat: 130, of: {<<: *ann_owns, entity: "document:$n"}}}
    - {check_many: {checks: []}, gives: [], calls: 0}
    - check_many: {checks: [["user:bob", owner, "document:00001"], ["user:ann", view, "document:00001"]]}
      gives: [false, true]
    - filter: {subject: "user:ann", permission: view, entities: {repeat: 250, of: "document:$n"}}
      gives: {repeat: 130, of: "document:$n"}
    - each: [veiw, print]
      check_many: {checks: [["user:ann", view, "document:00001"], ["user:ann", $each, "document:00001"]]}
      fails: CallFailed

  denials of a plain relation take no further requests:
    - write: {facts: [{<<: *ann_owns, entity: "document:00007"}]}
    - filter: &owned {subject: "user:ann", permission: owner, entities: {repeat: 2000, of: "document:$n"}}
      gives: ["document:00007"]
      calls: 20
    - check_many: {checks: [["user:bob", owner, "document:plan"], ["user:ann", veiw, "document:plan"]]}
      fails: {code: NOT_FOUND, outside_schema: true}
    - each: [no-method, forbidden]
      filter: {<<: *owned, entities: ["document:00007", "document:00008"]}
      faults: [$each]
      fails: CallFailed
      calls: 1

  all permissions on an entity:
    - write: {facts: [*team_views, *ann_owns, *level]}
    - {permissions: &anns {subject: "user:ann", <<: *plan, context: {person: {clearance: 2}}}, gives: {edit: true, view: true, print: false, owner: null}}
    - {permissions: {<<: *anns, subject: "user:bob"}, gives: {edit: false, view: false}, calls: 1}
    - {permissions: {subject: "user:ann", <<: *plan}, fails: CallFailed, says: person}

  expand:
    - write: {facts: [*ann_owns, *team_views, *all_view, *level]}
    - {expand: {<<: *plan, permission: owner}, gives: {<<: *plan, permission: owner, operator: subjects, subjects: ["user:ann"]}}
    - expand: {<<: *plan, permission: view}
      gives: {permission: view, operator: exclusion, children: [{operator: union}, {permission: blocked, subjects: []}]}
    - {expand: {<<: *plan, permission: print}, gives: {operator: rule, values: {level: 3}}}
    - {expand: {<<: *plan, permission: public}, gives: {operator: attribute, values: {public: false}}}
    - {expand: {<<: *plan, permission: view}, faults: [empty], fails: {code: $any}}

  limits of expand:
    - write_schema:
        schema: |
          entity user {}
          entity document {
            relation owner @user
            permission wide = owner or owner or owner or owner or owner or owner
            permission wider = wide or wide or wide or wide or wide or wide
          }
    - write: {facts: {repeat: 700, of: {<<: *ann_owns, subject: "user:$n"}}}
    - {expand: {<<: *plan, permission: wider}, fails: TooLarge, says: max_expand_tree_size, calls: 1}

  grants:
    - write_schema:
        schema: |
          entity user {}
          entity team { relation member @user }
          entity document {
            relation parent @document
            relation owner @user
            relation viewer @user @user:* @team#member
            relation blocked @user
            relation pardoned @user
            attribute public boolean
            permission view = (owner or viewer or (parent.owner and public)) not (blocked not pardoned)
          }
    - write:
        facts:
          - *team_views
          - &pending_wildcard {<<: *all_view, starts_at: 4000000000, ends_at: 4100000000}
          - {<<: *plan, relation: parent, subject: "document:all"}
          - {<<: *plan, attribute: public, value: true, kind: boolean}
          - &parent_owner {<<: *ann_owns, entity: "document:all"}
          - &bob_is_blocked {<<: *bob_owns, relation: blocked}
          - &bob_is_pardoned {<<: *bob_owns, relation: pardoned}
    - connect: {token: a-key-for-reads-only}
    - grants: &plan_view {<<: *plan, permission: view}
      calls: 1
      gives:
        - {<<: *team_views, effect: grant, direct: true, chain: [], condition: "", ends_at: null, required: false}
        - {<<: *pending_wildcard, bannable: true}
        - {<<: *plan, condition: public, relation: "", subject: null, effect: grant, partial: true}
        - {<<: *bob_is_blocked, effect: ban}
        - {<<: *bob_is_pardoned, effect: exception, partial: false, bannable: false}
        - {<<: *parent_owner, direct: false, chain: ["document:plan#parent@document:all"]}
    - {grants: *ann, gives: [{condition: public}, {<<: *parent_owner, required: true}]}
    - {grants: *bob, gives: []}
    - {grants: {<<: *bob, contextual: [*bob_owns]}, gives: [{<<: *bob_owns, required: true}, {<<: *bob_is_pardoned, required: true}]}
    - {grants: {<<: *ann, subject: "usr:ann"}, fails: {code: NOT_FOUND, outside_schema: true}, says: usr}
    - {grants: {<<: *ann, subject: ""}, fails: InvalidReference, calls: 0}
    - {grants: *plan_view, faults: [empty], fails: {code: $any}}
    - connect: {token: a-key-for-checks-only}
    - {grants: *plan_view, fails: {code: PERMISSION_DENIED}}

  a long list of grants:
    - each: [a, b, c, d, e, f, g, h, i, j, k]
      write: {facts: {repeat: 1000, of: {<<: *ann_owns, subject: "user:$each$n"}}}
    - {grants: {<<: *plan, permission: edit}, gives: {repeat: 11000, of: {relation: owner}}, calls: 2}

  cursors:
    - write: {facts: {repeat: 4, of: {<<: *ann_owns, entity: "document:$n"}}}
    - write: {facts: {repeat: 3, of: {<<: *ann_owns, subject: "user:$n"}}}
    - {entities_page: {<<: *documents, size: 2}, gives: {ids: ["00000", "00001"]}, save: $cursor, calls: 1}
    - {subjects_page: {<<: *viewers, size: 2}, gives: {ids: ["00000", "00001"], everyone: false}, save: $subjects}
    - delete: {selections: [{match: {entity: "document:00002"}}]}
    - connect: {}
    - {entities_page: {<<: *documents, size: 2, cursor: $cursor}, gives: {ids: ["00003"], cursor: ""}}
    - {subjects_page: {<<: *viewers, size: 2, cursor: $subjects}, gives: {ids: ["00002"], cursor: ""}}
    - {entities_page: {<<: *documents, size: 2, cursor: nonsense}, fails: {code: INVALID_ARGUMENT}}
    - write: {facts: [*all_view, {<<: *bob_owns, relation: blocked}]}
    - {subjects_page: {<<: *viewers, size: 2}, gives: {ids: [], everyone: true, excluded: [bob], cursor: ""}}

  a staleness bound:
    - {check: {<<: *ann, max_staleness: 0.5}, gives: false, sends: {ringward-max-staleness: "0.5"}}
    - {check: {<<: *ann, max_staleness: 0}, sends: {ringward-max-staleness: "0"}}
    - {check: *ann, sends: {ringward-max-staleness: null}}
    - {filter: {<<: *owned, entities: ["document:plan"], max_staleness: 5}, sends: &stale {ringward-max-staleness: "5"}}
    - {lookup_entities: {<<: *documents, max_staleness: 5}, sends: *stale}
    - {lookup_subjects: {<<: *viewers, max_staleness: 5}, sends: *stale}
    - {count: {<<: *plan, max_staleness: 5}, sends: *stale}
    - {relationships: {<<: *plan, max_staleness: 5}, sends: *stale}
    - {check: {<<: *ann, max_staleness: -1}, fails: Other, calls: 0}

  background work:
    - {write: {facts: [*ann_owns]}, sends: &unmarked {ringward-background: null}}
    - using: {background: true}
    - {write: {facts: [*level]}, sends: &marked {ringward-background: "true"}}
    - {add: {facts: [*bob_owns]}, sends: *marked}
    - {delete: {selections: [*bob_owns]}, gives: {deleted: 1}, sends: *marked}
    - {apply: {write: [*ann_owns], reason: backfill, not_after: 4000000000}, sends: *marked}
    - {relationships: *plan, gives: [*ann_owns], sends: *marked}
    - {attributes: *plan, sends: *marked}
    - {count: {<<: *plan, max_staleness: 5}, sends: {<<: [*marked, *stale]}}
    - {check: *ann, gives: true, sends: *unmarked}
    - {filter: {<<: *owned, entities: ["document:plan"]}, sends: *unmarked}
    - {explain: *ann, sends: *unmarked}
    - {lookup_entities: *documents, sends: *unmarked}
    - {lookup_subjects: *viewers, sends: *unmarked}
    - {lookup_filter: *documents, sends: *unmarked}
    - {current_token: {}, sends: *unmarked}
    - {create_tenant: {tenant: $tenant-other, name: Other}, sends: *unmarked}
    - {delete_tenant: {tenant: $tenant-other}, sends: *unmarked}
    - using: {tenant: $tenant}
    - {count: *plan, sends: *marked}
    - using: {background: false}
    - {delete: {selections: [*ann_owns]}, sends: *unmarked}

  counts, prefixes and several relations:
    - each: ["a%b", "a_b", axb, ab, b]
      write: {facts: [{<<: *ann_owns, entity: "document:$each"}, {<<: *bob_owns, entity: "document:$each", relation: viewer}]}
    - {write: {facts: [{<<: *bob_owns, entity: "document:ab", relation: blocked}, {<<: *bob_owns, starts_at: 3900000000}]}, save: $all}
    - {count: {}, gives: 11, calls: 1}
    - {count: {entity: "document:ab"}, gives: 3}
    - {count: {entity: document, relations: [owner, blocked]}, gives: 6}
    - {count: {subject: "user:bob", relation: viewer}, gives: 5}
    - {count: {entity: document, id_prefix: a}, gives: 9}
    - {count: {entity: "document:none"}, gives: 0}
    - {relationships: {entity: document, id_prefix: "a%", relation: owner}, gives: [entity: "document:a%b"]}
    - {relationships: {entity: document, id_prefix: "a_", subject: "user:bob"}, gives: [entity: "document:a_b"]}
    - {relationships: {entity: "document:ab", relations: [owner, blocked]}, gives: [relation: blocked, relation: owner]}
    - {relationships: {entity: document, id_prefix: pl}, gives: [starts_at: 3900000000]}
    - delete: {selections: [{match: {subject: "user:ann"}}]}
    - {count: {relation: owner}, gives: 0}
    - {count: {relation: owner, snap_token: $all}, gives: 5}
    - {count: {<<: *plan, relation: onwer}, fails: {code: NOT_FOUND}, says: onwer}
    - each: [{entity: document, id_prefix: ""}, {entity: document, relations: []}, {<<: *plan, id_prefix: p}, {id_prefix: p}]
      count: $each
      fails: {text: $any}
    - {count: {}, faults: [empty], fails: {code: $any}}
    - {current_token: {}, faults: [empty], fails: {code: DATA_LOSS}}

  a read by several relations has pages:
    - each: [a, b]
      write: {facts: {repeat: 600, of: {<<: *ann_owns, entity: "document:$each$n"}}}
    - {relationships: {entity: document, relations: [owner, viewer]}, gives: {repeat: 1200, of: $any}, calls: 2}

  paging:
    - each: [a, b, c]
      write: {facts: {repeat: 1000, of: {<<: *ann_owns, entity: "document:$each$n"}}}
    - {lookup_entities: *documents, faults: [pass, unavailable, busy], gives: {including: c00999}}
    - {lookup_entities: {<<: *documents, limit: 3000}, gives: {repeat: 3000, of: $any}}
    - {lookup_entities: {<<: *documents, limit: 2999}, fails: TooMany}
    - {relationships: {subject: "user:ann"}, gives: {repeat: 3000, of: {relation: owner}}}
    - lookup_entities: *documents
      faults: [pass, unavailable, unavailable, unavailable, unavailable, unavailable]
      fails: Unavailable
    - each: [a, b]
      write: {facts: {repeat: 600, of: {<<: *level, entity: "document:$each$n"}}}
    - {attributes: {entity: document}, gives: {repeat: 1200, of: {value: 3}}}
    - each: [a, b]
      write: {facts: {repeat: 600, of: {<<: *ann_owns, subject: "user:$each$n"}}}
    - {lookup_subjects: {<<: *viewers, among: [b00599, c]}, gives: {ids: {repeat: 1200, of: $any}, members: [b00599]}}

  everyone with exceptions:
    - write: {facts: [*team_views]}
    - {lookup_subjects: {<<: *viewers, subject_type: team, relation: member}, gives: {ids: [sales], everyone: false}}
    - write: {facts: [*all_view, {<<: *bob_owns, relation: blocked}]}
    - lookup_subjects: {<<: *viewers, among: [ann, bob, "user:bob"]}
      gives: {ids: [], everyone: true, excluded: [bob], members: [ann]}
    - {relationships: {<<: *plan, relation: viewer}, gives: [*team_views, *all_view]}

  list filters:
    - write: {facts: [*ann_owns]}
    - {lookup_filter: {<<: *documents, permission: edit, columns: [owner]}, gives: {operator: in, column: owner, values: [ann]}}
    - {lookup_filter: {<<: *documents, permission: edit}, gives: {operator: in, values: [plan]}}
    - {lookup_filter: {<<: *documents, subject: "user:bob"}, gives: {operator: any, operands: []}}
    - {lookup_filter: {<<: *documents, columns: [onwer]}, fails: CallFailed, says: onwer}

  odd ids:
    - each: &odd ["007", "o'brien@example.com", "josé", "auth0|5f7c", "/todos/{id}", "a:b:c", "%2F", "..", "__proto__", "😀", $long]
      write: {facts: [{entity: "document:$each", relation: owner, subject: "user:$each"}]}
    - {each: *odd, check: {subject: "user:$each", permission: view, entity: "document:$each"}, gives: true}
    - {each: *odd, lookup_entities: {<<: *documents, subject: "user:$each"}, gives: [$each]}
    - {each: *odd, lookup_subjects: {<<: *viewers, entity: "document:$each", among: [$each, "7"]}, gives: {members: [$each]}}
    - {each: *odd, relationships: {entity: "document:$each"}, gives: [{subject: "user:$each"}]}
    - {each: *odd, delete: {selections: [{match: {subject: "user:$each"}}]}, gives: {deleted: 1}}

  an id never widens a call:
    - write: {facts: [*ann_owns]}
    - each: &malformed ["user:*", "team:sales#member", "user:", ":ann", "user:a b", "user:ann\n", "user:a\0", "user:a;b", "user:$long$long"]
      write: {facts: [{<<: *all_view, subject: $each}]}
      fails: InvalidReference
    - {each: *malformed, check: {<<: *ann, subject: $each}, fails: InvalidReference}
    - each: [{<<: *plan, subject: "user:"}, {<<: *plan, subject: ""}, {<<: *plan, relation: ""}, {entity: "", subject: "user:ann"}]
      delete: {selections: [{match: $each}]}
      fails: InvalidReference
    - {each: [{}, {entity: document}], delete: {selections: [{match: $each}]}, fails: {text: $any}}
    - {relationships: {}, gives: [*ann_owns]}

  attributes:
    - write:
        facts:
          - {entity: "document:a", attribute: public, value: false, kind: boolean}
          - {entity: "document:b", attribute: level, value: -2147483648, kind: integer}
          - {entity: "document:c", attribute: price, value: 3, kind: double}
          - {entity: "document:d", attribute: title, value: "", kind: string}
          - {entity: "document:e", attribute: flags, value: [true, false], kind: boolean}
          - {entity: "document:f", attribute: levels, value: [], kind: integer}
          - {entity: "document:g", attribute: prices, value: [0.1, 2], kind: double}
          - {entity: "document:h", attribute: tags, value: ["a,b", "é\n\""], kind: string}
    - attributes: {entity: document}
      gives: [value: false, value: -2147483648, value: 3, value: "", value: [true, false], value: [], value: [0.1, 2], value: ["a,b", "é\n\""]]
    - {write: {facts: [{<<: *level, value: 2147483648}]}, fails: Other, calls: 0}
    - {write: {facts: [{<<: *level, value: high, kind: string}]}, fails: {reason: ERROR_CODE_ATTRIBUTE_TYPE_MISMATCH}}
    - write: {facts: [*ann_owns, *level]}
    - {delete: {selections: [{match: {<<: *plan, attribute: level}}]}, gives: {deleted: 1}}
    - write: {facts: [*level]}
    - {delete: {selections: [{match: *plan}]}, gives: {deleted: 2}}
    - {attributes: *plan, gives: []}

  starts and ends:
    - write: {facts: [&ending {<<: *ann_owns, ends_at: 4000000000}, &later {<<: *bob_owns, starts_at: 3900000000}]}
    - {check: *ann, gives: true}
    - {explain: *ann, gives: {evidence: [*ending]}}
    - {check: *bob, gives: false}
    - add: {facts: [{<<: *ann_owns, ends_at: 3950000000}]}
    - {relationships: *plan, gives: [*ending, {<<: *later, ends_at: null}]}
    - {add: {facts: [{<<: *ann_owns, starts_at: 4100000000}]}, fails: PreconditionFailed}
    - write: {facts: [{<<: *bob_owns, ends_at: 0}]}
    - {check: *bob, gives: false}

  atomic changes:
    - apply: {must_not_exist: [{match: *plan}], write: [*ann_owns]}
    - {apply: {must_not_exist: [{match: *plan}], write: [*bob_owns]}, fails: PreconditionFailed, calls: 1}
    - apply: &transfer {must_exist: [*ann_owns], delete: [*ann_owns], write: [*bob_owns], reason: "Übergabe: 100% + a/b"}
      gives: {deleted: 1}
    - {last_reason: {}, gives: "Übergabe: 100% + a/b"}
    - {apply: *transfer, fails: {kind: PreconditionFailed, code: FAILED_PRECONDITION}}
    - {write: {facts: [*ann_owns, {<<: *ann_owns, relation: onwer}]}, fails: CallFailed, says: onwer}
    - {relationships: *plan, gives: [*bob_owns]}
    - {write: {facts: [*ann_owns], not_after: 1000}, fails: &late {code: DEADLINE_EXCEEDED}, says: not_after, calls: 1}
    - {delete: {selections: [*bob_owns], not_after: 1000}, fails: *late}
    - {apply: {delete: [*bob_owns], not_after: 1000}, fails: *late}
    - {delete: {selections: [*bob_owns], not_after: 4000000000}, gives: {deleted: 1}}

  a preview:
    - write: {facts: [*ann_owns, *bob_owns, &ann_blocked {<<: *ann_owns, relation: blocked}]}
    - preview: &unblock {must_exist: [*ann_owns], delete: [{match: {<<: *plan, relation: blocked}}]}
      gives:
        may_widen: true
        may_narrow: false
        snap_token: $any
        permissions:
          - permission: document.view
            may_widen: true
            may_narrow: false
            incomplete: ""
            summary: ["widens: 1 user gains it on 1 document, such as ann on document:plan"]
            changes:
              - kind: gain
                subject_type: user
                everyone: false
                subjects: 1
                entities: 1
                unstored_entities: false
                examples: [{entity_id: plan, subject_id: ann}]
                as_of: null
      calls: 1
    - {check: *ann, gives: false}
    - {preview: {write: [*ann_owns]}, gives: {may_widen: false, may_narrow: false, permissions: []}}
    - preview: {delete: [*ann_owns, *bob_owns], examples: 1}
      gives:
        may_widen: false
        may_narrow: true
        permissions:
          - {permission: document.edit, changes: [{kind: loss, subjects: 2, examples: [{subject_id: ann}]}]}
          - {permission: document.view, changes: [{kind: loss, subjects: 1}]}
    - preview: {write: [{<<: *ann_blocked, ends_at: 4000000000}]}
      gives: {permissions: [{changes: [{kind: gain, as_of: 4000000000}]}]}
    - preview: {write: [*level]}
      gives: {may_widen: true, permissions: [{permission: document.print, changes: [{kind: undecided, everyone: true}]}]}
    - {preview: {must_not_exist: [*ann_owns]}, fails: PreconditionFailed, calls: 1}
    - {preview: {write: [{<<: *ann_owns, relation: onwer}]}, fails: CallFailed, says: onwer}
    - {preview: *unblock, faults: [unavailable], gives: {may_widen: true}, calls: 2}
    - {preview: *unblock, faults: [empty], fails: CallFailed}
    - connect: {token: a-key-for-reads-only}
    - {preview: *unblock, gives: {may_widen: true}}
    - connect: {token: a-key-for-checks-only}
    - {preview: *unblock, fails: {code: PERMISSION_DENIED}}

  a cascade:
    - &customers
      write_schema:
        schema: |
          entity user {}
          entity organization { attribute is_frozen boolean  permission frozen = is_frozen }
          entity project {
            relation organization @organization
            relation editor @user
            permission edit = editor not organization.frozen
          }
    - write: {facts: [&rocket {entity: "project:rocket", relation: organization, subject: "organization:acme"}]}
    - plan_cascade: &acme {entities: ["organization:acme"], belongs_to: ["project#organization"]}
      gives: {deleted: 1, shared: [], restrictions: [], warnings: []}
    - write: {facts: [{<<: *rocket, relation: editor, subject: "user:ann"}]}
    - {apply_cascade: {reason: "Kündigung: 100%"}, gives: {deleted: 2, request_id: $any}, save: $removed, calls: 1}
    - {last_reason: {}, gives: "Kündigung: 100%"}
    - {relationships: {snap_token: $removed}, gives: []}
    - {plan_cascade: *acme, gives: {deleted: 0, warnings: ["Nothing is stored of organization:acme."]}}

  a cascade that lifts restrictions:
    - *customers
    - write:
        facts:
          - &frozen {entity: "organization:acme", attribute: is_frozen, value: true, kind: boolean}
          - *rocket
          - {<<: *rocket, relation: editor, subject: "user:ann"}
          - {<<: *rocket, entity: "project:joint"}
          - {<<: *rocket, entity: "project:joint", subject: "organization:beta"}
    - plan_cascade: *acme
      gives: &effects
        deleted: 4
        types:
          - {entity_type: organization, entities: 1, relationships: 0, attributes: 1, references: 0}
          - {entity_type: project, entities: 1, relationships: 2, attributes: 0, references: 1}
        shared: [{entity: "project:joint", belongs_to: "organization:beta"}]
        restrictions: [{row: "project:joint#organization@organization:acme", permission: project.edit, operand: organization.frozen}]
    - {apply_cascade: {}, fails: PreconditionFailed, says: would lose restrictions, calls: 1}
    - write: {facts: [&second_owner {<<: *rocket, subject: "organization:beta"}]}
    - {apply_cascade: &lift {lift_restrictions: true}, fails: PreconditionFailed, says: outdated, calls: 1}
    - delete: {selections: [*second_owner]}
    - {apply_cascade: *lift, gives: *effects}

  a cascade joins the messages of one attempt:
    - *customers
    - write: {facts: [*frozen]}
    - each: [acme, beta]
      write: {facts: {repeat: 301, of: {<<: *rocket, entity: "project:$n", subject: "organization:$each"}}}
    - plan_cascade: *acme
      faults: [cut, end-early, busy]
      gives: &long_lists {shared: {repeat: 301, of: {entity: $any}}, restrictions: {repeat: 301, of: {row: $any}}}
      calls: 4
    - {apply_cascade: *lift, faults: [busy], gives: *long_lists, calls: 2}

  a cascade with an unknown outcome is not repeated:
    - *customers
    - write: {facts: [*rocket, *second_owner]}
    - {plan_cascade: *acme, gives: {deleted: 1}}
    - {apply_cascade: {}, faults: [end-early], fails: Unavailable, says: without a summary, calls: 1}
    - {plan_cascade: *acme, gives: {deleted: 0}}
    - {each: [unavailable, lose-reply, empty], apply_cascade: {}, faults: [$each], fails: Unavailable, calls: 1}

  a cascade outlasts the timeout of checks:
    - *customers
    - using: {timeout: 0.05}
    - {plan_cascade: *acme, faults: [slow], calls: 1}
    - {apply_cascade: {}, faults: [slow], calls: 1}

  refused cascades:
    - *customers
    - each: [organization, "organization:*", "organization:acme#admin"]
      plan_cascade: {<<: *acme, entities: [$each]}
      fails: InvalidReference
      says: $each
      calls: 0
    - each: [document, "document#", "#project", "document:1#project", "document#project@project"]
      plan_cascade: {<<: *acme, belongs_to: [$each]}
      fails: InvalidReference
      says: $each
      calls: 0
    - {plan_cascade: {<<: *acme, belongs_to: ["project#owner"]}, fails: CallFailed, says: owner, calls: 1}
    - {plan_cascade: *acme, faults: [no-method], fails: CallFailed, calls: 1}
    - plan_cascade: *acme
    - {apply_cascade: {}, faults: [no-method], fails: CallFailed, calls: 1}
    - using: {tenant: other}
    - {apply_cascade: {}, fails: Other, says: $tenant, calls: 0}

  schemas and tenants:
    - create_tenant: {tenant: "$tenant.a+b@c", name: Café}
    - {create_tenant: {tenant: "$tenant.a+b@c", name: again}, fails: CallFailed}
    - {tenants: {}, gives: {including: {id: "$tenant.a+b@c", name: Café}}}
    - using: {tenant: "$tenant.a+b@c"}
    - {read_schema: {}, fails: {code: NOT_FOUND}}
    - {write_schema: {schema: &first "// é\nentity user {}\nentity document { relation view @user }\n"}, save: $version}
    - write_schema: {schema: "entity user {}"}
    - {write_schema: {schema: "entity user { relation a @nobody }"}, fails: CallFailed, says: nobody}
    - {read_schema: {}, gives: "entity user {}"}
    - {read_schema: {version: $version}, gives: *first}
    - {read_schema: {version: unknown}, fails: {code: NOT_FOUND}}
    - {check: {<<: *ann, schema_version: $version}, gives: false}
    - delete_tenant: {tenant: "$tenant.a+b@c"}
    - {read_schema: {}, fails: {code: NOT_FOUND}}

  a schema lifts bans and revives grants only if asked:
    - write: {facts: [*ann_owns, *bob_owns, {entity: "document:plan", relation: blocked, subject: "user:ann"}]}
    - write_schema:
        schema: &locked "entity user {} entity document { relation viewer @user relation locked @user permission view = viewer not locked }"
      fails: {code: FAILED_PRECONDITION}
      says: lifts bans
    - {write_schema: {schema: *locked, lift_bans: true}, sends: {ringward-allow: lifted-bans}}
    - write_schema: {schema: &only_owners "entity user {} entity document { relation owner @user permission view = owner }"}
      fails: {code: FAILED_PRECONDITION}
      says: revives 2 stored rows
    - {write_schema: {schema: *only_owners, revive_grants: true}, sends: {ringward-allow: revived-grants}}
    - {check: *ann, gives: true}

  keys:
    - connect: {token: ""}
    - {check: *ann, fails: {kind: CallFailed, code: UNAUTHENTICATED}, calls: 1}
    - connect: {token: a-key-for-checks-only}
    - {check: *ann, gives: false}
    - {write: {facts: [*ann_owns]}, fails: {kind: CallFailed, code: PERMISSION_DENIED}, says: write-data, calls: 1}
    - using: {tenant: t1}
    - {check: *ann, fails: {code: PERMISSION_DENIED}}
    - connect: {tokens: [expired, a-key-for-checks-only]}
    - {check: *ann, faults: [unavailable], gives: false, calls: 2}

  outages:
    - write: {facts: [*ann_owns]}
    - {check: *ann, faults: [unavailable, lose-reply], gives: true, calls: 3}
    - {require: *bob, faults: {repeat: 9, of: unavailable}, fails: {kind: Unavailable, code: UNAVAILABLE}, calls: 5}
    - {write: {facts: [*bob_owns]}, faults: [unavailable], fails: Unavailable, calls: 1}
    - {delete: {selections: [*ann_owns]}, faults: [lose-reply], fails: Unavailable, calls: 1}
    - {relationships: *plan, gives: []}
    - using: {timeout: 0.2}
    - {check: *ann, faults: [hang], fails: {kind: Unavailable, code: DEADLINE_EXCEEDED}}

  refusals:
    - {write: {facts: [*ann_owns]}, faults: [busy, busy], calls: 3}
    - {check: *ann, faults: {repeat: 9, of: busy}, fails: {kind: Unavailable, code: RESOURCE_EXHAUSTED}, says: too many, calls: 5}
    - {check: {<<: *ann, context: {text: {repeat: 5000, of: $long}}}, fails: TooLarge, calls: 1}
    - {write: {facts: {repeat: 1001, of: {<<: *ann_owns, entity: "document:$n"}}}, fails: TooLarge, says: "1001", calls: 1}

  an empty reply is no answer:
    - {check: *ann, faults: [empty], fails: &failed {code: $any}}
    - {check_many: {checks: [["user:ann", view, "document:plan"]]}, faults: [empty], fails: *failed}
    - {explain: *ann, faults: [empty], fails: *failed}
    - {lookup_filter: *documents, faults: [empty], fails: *failed}
    - {delete: {selections: [*ann_owns]}, faults: [empty], fails: *failed}

  watch resumes:
    - {write: {facts: [*all_view]}, save: $start}
    - write: {facts: [*ending]}
    - write: {facts: [*later]}
    - write: {facts: [*level]}
    - delete: {selections: [*all_view]}
    - connect: {token: a-key-for-reads-only}
    - watch: {snap_token: $start}
    - {next_commit: {}, faults: [unavailable, cut], gives: {written: [*ending], deleted: [], pending: []}}
    - {next_commit: {}, faults: [lose-reply, busy, cut], gives: {written: [], pending: [*later]}, save: $middle}
    - {next_commit: {}, gives: {written: [{attribute: level, value: 3}]}}
    - {next_commit: {}, gives: {written: [], deleted: [*all_view]}}
    - connect: {}
    - watch: {snap_token: $middle}
    - {next_commit: {}, gives: {written: [attribute: level]}}
    - connect: {token: a-key-for-checks-only}
    - watch: {snap_token: $start}
    - {next_commit: {}, fails: {code: PERMISSION_DENIED}, calls: 1}

  read, then follow:
    - write: {facts: [*ann_owns, *level]}
    - connect: {token: a-key-for-reads-only}
    - {current_token: {}, save: $read}
    - connect: {}
    - delete: {selections: [{match: *plan}]}
    - connect: {token: a-key-for-reads-only}
    - {relationships: {snap_token: $read}, gives: [*ann_owns]}
    - {attributes: {entity: document, snap_token: $read}, gives: [value: 3]}
    - watch: {snap_token: $read}
    - {next_commit: {}, gives: {deleted: [*ann_owns, attribute: level]}}

  heartbeats and schemas only on request:
    - connect: {token: a-key-for-reads-only}
    - watch: {heartbeats: true}
    - {next_commit: {}, gives: &quiet {written: [], deleted: [], pending: []}, save: $start}
    - connect: {}
    - {write_schema: {schema: "entity user {}\nentity document { relation owner @user }"}, save: $version}
    - write: {facts: [*ann_owns]}
    - watch: {snap_token: $start}
    - {next_commit: {}, gives: {written: [*ann_owns]}}
    - connect: {}
    - watch: {snap_token: $start, schemas: true}
    - {next_commit: {}, faults: [cut], gives: {<<: *quiet, schema_version: $version}}
    - {next_commit: {}, gives: {written: [*ann_owns]}}
    - write: {facts: [*bob_owns]}
    - {next_commit: {}, gives: {written: [*bob_owns]}}  # the reconnection has not repeated the version
    - {write_schema: {schema: "entity user {}"}, save: $version}
    - {next_commit: {}, gives: {<<: *quiet, schema_version: $version}}

  a filtered watch:
    - {write: {facts: [*all_view]}, save: $start}
    - write: {facts: [&member {entity: "team:sales", relation: member, subject: "user:ann"}]}
    - write: {facts: [*team_views, *ann_owns, *level]}
    - delete: {selections: [*member]}
    - watch: {snap_token: $start, entity_types: [team]}
    - {next_commit: {}, gives: {written: [*member]}}
    - {next_commit: {}, gives: {deleted: [*member]}}
    - connect: {}
    - watch: {snap_token: $start, entity_types: [document]}
    - {next_commit: {}, gives: {written: [*team_views, *ann_owns, attribute: level]}}
    - connect: {}
    - watch: {snap_token: $start, relations: [owner, blocked]}
    - {next_commit: {}, faults: [cut], gives: {written: [*ann_owns]}}

  watch joins the parts of a large commit:
    - each: [a, b, c]
      write: {facts: {repeat: 800, of: {entity: "document:$long", relation: owner, subject: "user:$long$each$n"}}}
      save: $start
    - delete: {selections: [{match: {entity: "document:$long"}}]}
    - watch: {snap_token: $start}
    - {next_commit: {}, faults: [cut], gives: {deleted: {repeat: 2400, of: {relation: owner}}}, calls: 2}
