# A pipeline stops at a failing assertion.
cat >right.yaml <<'END'
schema: |
  entity user {}
  entity doc {
    relation owner @user
    permission view = owner
  }
relationships:
  - doc:1#owner@user:ann
scenarios:
  - name: owners view
    checks:
      - {entity: "doc:1", subject: "user:ann", assertions: {view: true}}
END
sed s/true/false/ right.yaml >wrong.yaml
ringward validate right.yaml
exits 1 ringward validate wrong.yaml
ringward coverage right.yaml --coverage-relationships 80 --output json | python -m json.tool
