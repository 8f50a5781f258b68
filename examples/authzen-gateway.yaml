# An API gateway asks whether a user may call a route: the id is the route's template, the action its HTTP method.
#
#   ringward validate examples/authzen-gateway.yaml

schema: |
  entity identity {}

  entity role {
    relation member @identity @role#member
  }

  entity route {
    relation reader @role#member
    relation writer @role#member

    permission GET = reader
    permission POST = writer
    permission PUT = writer
    permission DELETE = writer
  }

relationships:
  - role:editor#member@identity:ann
  - role:viewer#member@identity:ben
  - role:viewer#member@role:editor#member
  - route:/todos#reader@role:viewer#member
  - route:/todos#writer@role:editor#member
  - route:/todos/{todoId}#reader@role:viewer#member
  - route:/todos/{todoId}#writer@role:editor#member
  - route:/users/{userId}#reader@role:viewer#member

scenarios:
  - name: editors write, viewers read
    checks:
      - entity: route:/todos/{todoId}
        subject: identity:ann
        assertions: {GET: true, PUT: true, DELETE: true}
      - entity: route:/todos/{todoId}
        subject: identity:ben
        assertions: {GET: true, PUT: false, DELETE: false}
      - entity: route:/users/{userId}
        subject: identity:ann
        assertions: {GET: true, POST: false}
