# Attributes and context
# Use this if access depends on the state of a record, of the user or of the request (ABAC).
# Each stored value is a row to keep up to date, and a list runs the rule for each candidate.

schema: |
  entity user {
    attribute trained boolean
  }

  entity report {
    relation analyst @user

    // An unset attribute is false, 0 or empty. Name
    // it so that this denies: "draft", not "locked".
    attribute draft boolean
    attribute countries string[]

    // @user.trained tests the user who asks.
    permission read =
      analyst and @user.trained and located_in(countries)
    permission edit = read and draft
  }

  // Your server sets the country, never the browser.
  // has() turns a missing value into a denial.
  rule located_in(countries string[]) {
    has(context.data.country) &&
    context.data.country in countries
  }

relationships:
  - report:trial#analyst@user:ann
  - report:trial#analyst@user:ben
  - report:audit#analyst@user:ann
  # This report has no attributes yet.
  - report:new#analyst@user:ann

attributes:
  - user:ann$trained|boolean:true
  - user:eve$trained|boolean:true
  - report:trial$countries|string[]:de,fr
  - report:trial$draft|boolean:true
  - report:audit$countries|string[]:de

scenarios:
  - name: the request must come from a listed country
    checks:
      - entity: report:trial
        subject: user:ann
        context: {data: {country: fr}}
        assertions: {read: true, edit: true}
      - entity: report:trial
        subject: user:ann
        context: {data: {country: us}}
        assertions: {read: false, edit: false}

  - name: only trained analysts may read
    subject_filters:
      - entity: report:trial
        subject_reference: user
        context: {data: {country: de}}
        assertions: {read: [ann]}

  - name: only drafts can be edited
    entity_filters:
      - entity_type: report
        subject: user:ann
        context: {data: {country: de}}
        assertions:
          read: [audit, trial]
          edit: [trial]

  - name: a missing value denies
    checks:
      - entity: report:trial
        subject: user:ann
        assertions: {read: false}
      - entity: report:new
        subject: user:ann
        context: {data: {country: de}}
        assertions: {read: false}
