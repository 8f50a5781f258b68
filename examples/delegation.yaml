# Acting for a user
# Use this if a service acts for a user, and may do only what that user both may do and has agreed to.
# A consent is one relationship and a few attributes; each check names the user and the service.

schema: |
  // What one user lets one service do.
  entity consent {
    attribute service string
    attribute reads boolean
    attribute edits boolean

    permission read = reads and called_by(service)
    permission edit = edits and called_by(service)
  }

  entity user {
    relation consent @consent

    permission lets_read = consent.read
    permission lets_edit = consent.edit
  }

  entity calendar {
    relation owner @user
    relation guest @user

    permission edit = owner
    permission read = owner or guest

    // For a service, check these. The subject is
    // the user, so the service never gets more.
    permission service_read = read and @user.lets_read
    permission service_edit = edit and @user.lets_edit
  }

  // Take user and service from one verified token.
  rule called_by(service string) {
    has(context.data.service) && service != "" &&
    context.data.service == service
  }

relationships:
  - calendar:work#owner@user:ann
  - calendar:work#guest@user:ben
  - calendar:home#owner@user:ben
  - user:ann#consent@consent:c1
  - user:ben#consent@consent:c2

attributes:
  # Ann lets the planner read.
  - consent:c1$service|string:planner
  - consent:c1$reads|boolean:true
  # Ben lets it read and edit.
  - consent:c2$service|string:planner
  - consent:c2$reads|boolean:true
  - consent:c2$edits|boolean:true

scenarios:
  - name: a service gets no more than was agreed
    checks:
      - entity: calendar:work
        subject: user:ann
        context: {data: {service: planner}}
        assertions:
          service_read: true
          service_edit: false

  - name: a service gets no more than its user
    checks:
      # Ben's consent does not count for Ann.
      - entity: calendar:home
        subject: user:ann
        context: {data: {service: planner}}
        assertions: {service_read: false}
    entity_filters:
      - entity_type: calendar
        subject: user:ben
        context: {data: {service: planner}}
        assertions:
          service_read: [home, work]
          service_edit: [home]

  - name: another service, or none, gets nothing
    checks:
      - entity: calendar:work
        subject: user:ann
        context: {data: {service: mailer}}
        assertions: {service_read: false}
      - entity: calendar:work
        subject: user:ann
        assertions: {service_read: false}
