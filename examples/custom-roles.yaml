# Custom roles
# Use this if customers define their own roles from your list of permissions.
# A role is data: one relationship for its organization, for each permission and for each assignee.

schema: |
  entity user {}

  entity role {
    relation organization @organization
    relation assignee @user

    // Check this before you assign or change a role.
    permission manage = organization.admin
  }

  entity organization {
    relation admin @user
    relation member @user

    // One relation for each thing a role can allow.
    relation reader @role#assignee
    relation payer @role#assignee

    // Roles count for members only.
    permission read_bills = admin or (member and reader)
    permission pay_bills = admin or (member and payer)
  }

  entity bill {
    relation organization @organization

    permission read = organization.read_bills
    permission pay = organization.pay_bills
  }

relationships:
  - organization:acme#admin@user:ann
  - organization:acme#member@user:ben
  - organization:acme#member@user:cy
  - bill:rent#organization@organization:acme

  # Generate role ids. With a name such as "clerk"
  # as the id, customers would share one role.
  - role:r1#organization@organization:acme
  - organization:acme#reader@role:r1#assignee
  - role:r1#assignee@user:ben
  # Eve has left Acme, but still has the role.
  - role:r1#assignee@user:eve

  # Cy also works for Birch, and pays its bills.
  - organization:birch#member@user:cy
  - bill:fuel#organization@organization:birch
  - role:r2#organization@organization:birch
  - organization:birch#payer@role:r2#assignee
  - role:r2#assignee@user:cy

scenarios:
  - name: a role allows what it was given
    checks:
      - entity: bill:rent
        subject: user:ben
        assertions: {read: true, pay: false}

  - name: a role counts for members only
    checks:
      - entity: bill:rent
        subject: user:eve
        assertions: {read: false}
    subject_filters:
      - entity: bill:rent
        subject_reference: user
        assertions: {read: [ann, ben]}

  - name: a role stays in its organization
    checks:
      - entity: bill:rent
        subject: user:cy
        assertions: {pay: false}
    entity_filters:
      - entity_type: bill
        subject: user:cy
        assertions: {pay: [fuel]}
      - entity_type: role
        subject: user:ann
        assertions: {manage: [r1]}
