# Public links and bans
# Use this to open something to all users, or to those who have a link, and still keep some out.
# Publishing, a link and a ban are one relationship each; a request brings the link that it came by.

schema: |
  entity user {}

  entity link {
    // Never stored: your server adds it to the check
    // when a user presents the link's secret.
    relation bearer @user
  }

  entity album {
    relation owner @user
    relation viewer @user @user:*
    relation link @link
    relation banned @user

    // The ban comes last, so it covers every way in.
    permission view =
      (owner or viewer or link.bearer) not banned
    permission share = owner not banned
  }

relationships:
  # Every user may view the parade, except Eve.
  # A ban works only if visitors must sign in.
  - album:parade#owner@user:ann
  - album:parade#viewer@user:*
  - album:parade#banned@user:eve

  # Ids appear in logs, so a link's id is the hash
  # of a long random secret (shortened here).
  - album:wedding#owner@user:ann
  - album:wedding#link@link:9f2c
  - album:wedding#banned@user:eve

  # This link works for one month.
  - album:party#link@link:71ab from 2030-06-01T00:00Z until 2030-07-01T00:00Z

scenarios:
  - name: a public album is open to all but the banned
    checks:
      - entity: album:parade
        subject: user:ben
        assertions: {view: true, share: false}
      - entity: album:parade
        subject: user:eve
        assertions: {view: false}
    subject_filters:
      - entity: album:parade
        subject_reference: user
        assertions:
          view: {everyone_except: [eve]}

  - name: a link opens its album, but lifts no ban
    checks:
      - entity: album:wedding
        subject: user:ben
        context:
          tuples: [link:9f2c#bearer@user:ben]
        assertions: {view: true, share: false}
      - entity: album:wedding
        subject: user:eve
        context:
          tuples: [link:9f2c#bearer@user:eve]
        assertions: {view: false}

  - name: without its link an album stays hidden
    checks:
      - entity: album:wedding
        subject: user:ben
        context:
          tuples: [link:0000#bearer@user:ben]
        assertions: {view: false}
    entity_filters:
      - entity_type: album
        subject: user:ben
        assertions: {view: [parade]}

  - name: a link opens nothing before its start
    at: 2030-05-15T12:00Z
    checks:
      - entity: album:party
        subject: user:ben
        context:
          tuples: [link:71ab#bearer@user:ben]
        assertions: {view: false}

  - name: a link works until its end
    at: 2030-06-15T12:00Z
    checks:
      - entity: album:party
        subject: user:ben
        context:
          tuples: [link:71ab#bearer@user:ben]
        assertions: {view: true}

  - name: an expired link opens nothing
    at: 2030-07-15T12:00Z
    checks:
      - entity: album:party
        subject: user:ben
        context:
          tuples: [link:71ab#bearer@user:ben]
        assertions: {view: false}
