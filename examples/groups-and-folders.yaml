# Groups and folders
# Use this if people share things with nested groups, and access passes down a tree (ReBAC).
# Sharing a whole folder is one relationship; a check visits each folder above the document.

schema: |
  entity user {}

  entity group {
    // A group contains users and other groups.
    relation member @user @group#member
  }

  entity folder {
    relation parent @folder
    relation editor @user @group#member
    relation viewer @user @group#member

    permission edit = editor or parent.edit
    permission view = viewer or editor or parent.view
  }

  entity document {
    relation folder @folder
    relation owner @user

    permission edit = owner or folder.edit
    permission view = owner or folder.view
  }

relationships:
  # Design is a part of staff.
  - group:staff#member@group:design#member
  - group:staff#member@user:ben
  - group:design#member@user:ann

  # company > brand > logo
  - folder:company#viewer@group:staff#member
  - folder:brand#parent@folder:company
  - folder:brand#editor@group:design#member
  - document:logo#folder@folder:brand
  - document:rules#folder@folder:company

  # This folder has no parent, so it inherits nothing.
  - folder:board#editor@user:cy
  - document:salaries#folder@folder:board
  - document:salaries#owner@user:dora

scenarios:
  - name: access passes through groups and folders
    checks:
      - entity: document:logo
        subject: user:ann
        assertions: {view: true, edit: true}
      - entity: document:logo
        subject: user:ben
        assertions: {view: true, edit: false}
    entity_filters:
      - entity_type: document
        subject: user:ann
        assertions:
          view: [logo, rules]
          edit: [logo]

  - name: access never passes up or sideways
    checks:
      - entity: document:rules
        subject: user:ann
        assertions: {view: true, edit: false}
      - entity: document:salaries
        subject: user:ann
        assertions: {view: false}
    subject_filters:
      - entity: document:salaries
        subject_reference: user
        assertions: {view: [cy, dora]}

  - name: a moved folder loses what it inherited
    changes:
      # Without the delete it would have two parents.
      - delete: [folder:brand#parent]
        write: [folder:brand#parent@folder:board]
    subject_filters:
      - entity: document:logo
        subject_reference: user
        assertions: {view: [ann, cy]}
