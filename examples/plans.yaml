# Plans and entitlements
# Use this if features and quotas depend on what a customer pays for.
# A subscription is one relationship; your application counts usage and sends it with the check.

schema: |
  entity user {}

  entity plan {
    // Unset, these are false and 0: nothing is allowed.
    attribute exports boolean
    attribute seats integer

    permission has_export = exports
    permission has_seat = seat_left(seats)
  }

  entity workspace {
    relation plan @plan
    relation admin @user
    relation member @user

    // A plan says nothing about who asks,
    // so always join it to a role with "and".
    permission export = (member or admin) and plan.has_export
    permission invite = admin and plan.has_seat
  }

  rule seat_left(seats integer) {
    has(context.data.used) &&
    context.data.used >= 0 &&
    context.data.used < seats
  }

relationships:
  - workspace:acme#plan@plan:pro
  - workspace:acme#member@user:ann

  - workspace:birch#plan@plan:free
  - workspace:birch#member@user:ann
  - workspace:birch#admin@user:ben

attributes:
  - plan:free$seats|integer:3
  - plan:pro$seats|integer:50
  - plan:pro$exports|boolean:true

scenarios:
  - name: a feature needs both the plan and a role
    checks:
      - entity: workspace:acme
        subject: user:ann
        assertions: {export: true}
      - entity: workspace:acme
        subject: user:ben
        assertions: {export: false}

  - name: a plan does not follow the user elsewhere
    checks:
      - entity: workspace:birch
        subject: user:ann
        assertions: {export: false}
    entity_filters:
      - entity_type: workspace
        subject: user:ann
        assertions: {export: [acme]}

  - name: the free plan has three seats
    checks:
      - entity: workspace:birch
        subject: user:ben
        context: {data: {used: 2}}
        assertions: {invite: true}
      - entity: workspace:birch
        subject: user:ben
        context: {data: {used: 3}}
        assertions: {invite: false}
      # A request without the count is denied.
      - entity: workspace:birch
        subject: user:ben
        assertions: {invite: false}

  - name: an upgrade counts at once
    changes:
      - delete: [workspace:birch#plan]
        write: [workspace:birch#plan@plan:pro]
    subject_filters:
      - entity: workspace:birch
        subject_reference: user
        assertions: {export: [ann, ben]}
