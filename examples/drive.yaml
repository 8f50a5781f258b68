# A file-sharing service with nested groups of users, and documents in nested folders.
#
#   ringward validate examples/drive.yaml     checks every assertion below
#   ringward quickstart                       serves this data and asks the first questions over gRPC
#
# Relationships read from left to right: `folder:plans#viewer@group:sales#member` says that
# all members of the group `sales` are viewers of the folder `plans`.

schema: |
  entity user {}

  entity group {
    // a group contains users and other groups
    relation member @user @group#member
  }

  entity department {
    relation employee @user @group#member
  }

  entity folder {
    relation parent @folder
    relation owner @user
    relation editor @user @group#member
    relation viewer @user @group#member

    // a folder inherits the permissions of its parent
    permission edit = owner or editor or parent.edit
    permission view = viewer or edit or parent.view
  }

  entity document {
    relation folder @folder
    relation owner @user
    relation editor @user @group#member
    relation viewer @user @group#member
    relation blocked @user @group#member
    relation department @department

    attribute public boolean
    attribute opens integer
    attribute closes integer

    // a blocked user is denied, unless the user is the owner
    permission edit = owner or ((editor or folder.edit) not blocked)
    permission view = owner or ((public or viewer or edit or folder.view) not blocked)

    // to export a document, a user must also work in its department
    permission export = view and department.employee

    // printing is allowed to viewers, and only in office hours; the request's context has the hour
    permission print = view and in_office_hours(opens, closes)
  }

  rule in_office_hours(opens integer, closes integer) {
    context.data.hour >= opens && context.data.hour < closes
  }

relationships:
  # ana and ben are in sales; sales is a part of staff
  - group:sales#member@user:ana
  - group:sales#member@user:ben
  - group:staff#member@group:sales#member
  - group:staff#member@user:cem

  # ben is the only employee of the finance department
  - department:finance#employee@user:ben

  # company > plans > year_2027
  - folder:company#owner@user:dora
  - folder:company#viewer@group:staff#member
  - folder:plans#parent@folder:company
  - folder:plans#editor@group:sales#member
  - folder:year_2027#parent@folder:plans

  # the budget is in the innermost folder; ana is blocked from it
  - document:budget#folder@folder:year_2027
  - document:budget#owner@user:eva
  - document:budget#department@department:finance
  - document:budget#blocked@user:ana

  # the handbook is in no folder; it is public, but one user is blocked
  - document:handbook#owner@user:dora
  - document:handbook#blocked@user:troll

attributes:
  - document:handbook$public|boolean:true
  - document:budget$opens|integer:9
  - document:budget$closes|integer:17

scenarios:
  - name: "rights come down the folders and through the groups"
    checks:
      - entity: document:budget
        subject: user:ben # sales edits `plans`, the budget is two levels below
        assertions:
          view: true
          edit: true
      - entity: document:budget
        subject: user:cem # staff sees `company` and all below it, but edits nothing
        assertions:
          view: true
          edit: false
      - entity: folder:year_2027
        subject: user:ana # ana is in sales, sales is in staff
        assertions:
          view: true
          edit: true
      - entity: folder:company
        subject: user:ben # a folder inherits nothing from its subfolders
        assertions:
          view: true
          edit: false

  - name: "an exclusion takes away what groups and folders gave"
    checks:
      - entity: document:budget
        subject: user:ana
        assertions:
          view: false
          edit: false

  - name: "an intersection asks for both"
    description: "the budget is confidential: only who sees it and works in finance may export it"
    checks:
      - entity: document:budget
        subject: user:ben
        assertions:
          export: true
      - entity: document:budget
        subject: user:cem
        assertions:
          export: false

  - name: "an attribute opens a document to everybody"
    checks:
      - entity: document:handbook
        subject: user:stranger
        assertions:
          view: true
          edit: false
      - entity: document:handbook
        subject: user:troll
        assertions:
          view: false

  - name: "a rule looks at what comes with the question"
    checks:
      - entity: document:budget
        subject: user:ben
        context:
          data:
            hour: 10
        assertions:
          print: true
      - entity: document:budget
        subject: user:ben
        context:
          data:
            hour: 22
        assertions:
          print: false

  - name: "what if? relationships may come with the question, too"
    checks:
      - entity: document:budget
        subject: user:newcomer
        context:
          tuples:
            - group:sales#member@user:newcomer
        assertions:
          view: true
          edit: true
          export: false
