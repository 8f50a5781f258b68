# Fixed roles
# Start here if every customer has the same few roles (RBAC).
# It costs one relationship for each role that a user has, and one for each project.

schema: |
  entity user {}

  entity organization {
    // A role holds in one organization only.
    relation admin @user
    relation editor @user
    relation viewer @user

    // Each role includes the ones below it.
    permission manage = admin
    permission edit = editor or manage
    permission view = viewer or edit
  }

  entity project {
    relation organization @organization

    // Applications check these, never a role.
    permission delete = organization.manage
    permission edit = organization.edit
    permission view = organization.view
  }

relationships:
  - organization:acme#admin@user:ann
  - organization:acme#editor@user:ben
  - organization:acme#viewer@user:cy
  - project:shop#organization@organization:acme

  # Cy is an admin, but of another organization.
  - organization:birch#admin@user:cy
  - project:blog#organization@organization:birch

scenarios:
  - name: a role includes the ones below it
    checks:
      - entity: project:shop
        subject: user:ann
        assertions: {view: true, delete: true}
      - entity: project:shop
        subject: user:ben
        assertions: {edit: true, delete: false}
    subject_filters:
      - entity: project:shop
        subject_reference: user
        assertions: {edit: [ann, ben]}

  - name: a role stays in its organization
    checks:
      - entity: project:shop
        subject: user:cy
        assertions: {view: true, edit: false}
      - entity: project:blog
        subject: user:ann
        assertions: {view: false}
    entity_filters:
      - entity_type: project
        subject: user:cy
        assertions:
          view: [blog, shop]
          delete: [blog]
