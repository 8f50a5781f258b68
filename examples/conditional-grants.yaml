# Grants with conditions
# Use this if each grant has terms of its own, such as "Ben may pay up to 500 from this account".
# A grant is an entity: two relationships, and one attribute for each term.

schema: |
  entity user {}

  entity team {
    relation member @user
  }

  // The grant keeps a holder and a limit together.
  entity allowance {
    relation holder @user @team#member
    attribute limit integer

    permission holds = holder and within(limit)
  }

  entity account {
    relation owner @user
    relation allowance @allowance

    permission pay = owner or allowance.holds
  }

  // An unset limit is 0, which no amount fits.
  rule within(limit integer) {
    has(context.data.amount) &&
    context.data.amount > 0 &&
    context.data.amount <= limit
  }

relationships:
  - account:ops#owner@user:ann
  - team:buyers#member@user:cy

  # Ben may pay up to 500 at a time.
  - account:ops#allowance@allowance:a1
  - allowance:a1#holder@user:ben

  # Buyers may pay up to 5000 at a time.
  - account:ops#allowance@allowance:a2
  - allowance:a2#holder@team:buyers#member

  # The limit of this grant was never written.
  - account:travel#allowance@allowance:a3
  - allowance:a3#holder@user:ben

attributes:
  - allowance:a1$limit|integer:500
  - allowance:a2$limit|integer:5000

scenarios:
  - name: each grant has its own limit
    checks:
      - entity: account:ops
        subject: user:ben
        context: {data: {amount: 500}}
        assertions: {pay: true}
      - entity: account:ops
        subject: user:ben
        context: {data: {amount: 501}}
        assertions: {pay: false}
    subject_filters:
      - entity: account:ops
        subject_reference: user
        context: {data: {amount: 2000}}
        assertions: {pay: [ann, cy]}

  - name: a missing or negative amount denies
    checks:
      - entity: account:ops
        subject: user:ben
        assertions: {pay: false}
      - entity: account:ops
        subject: user:ben
        context: {data: {amount: -900}}
        assertions: {pay: false}

  - name: a grant without a limit allows nothing
    entity_filters:
      - entity_type: account
        subject: user:ben
        context: {data: {amount: 1}}
        assertions: {pay: [ops]}
