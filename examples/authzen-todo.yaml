# A rule that compares a property of the resource with a stored attribute of the subject who asks.
#
#   ringward validate examples/authzen-todo.yaml
#
# The application sends a todo's owner as the property `ownerID`, an email address. Users have other ids, and their
# addresses are stored here. AuthZEN hands the property to rules as `context.data.resource_ownerID`.

schema: |
  entity user {
    relation self @user
    attribute email string

    // without `self`, anybody could change a todo whose owner is an editor
    permission is_owner = self and owns(email)
  }

  entity list {
    relation admin @user
    relation editor @user
    relation viewer @user

    permission read = viewer or editor or admin
    permission create = editor or admin
    permission change = admin or (editor and editor.is_owner)
  }

  entity todo {
    relation list @list

    permission can_read_todos = list.read
    permission can_create_todo = list.create
    permission can_update_todo = list.change
    permission can_delete_todo = list.change
  }

  rule owns(email string) {
    email != "" && has(context.data.resource_ownerID) && context.data.resource_ownerID == email
  }

relationships:
  - user:u1#self@user:u1
  - user:u2#self@user:u2
  - user:u3#self@user:u3
  - user:u4#self@user:u4
  - list:team#admin@user:u1
  - list:team#editor@user:u2
  - list:team#editor@user:u3
  - list:team#viewer@user:u4
  - todo:1#list@list:team

attributes:
  - user:u1$email|string:ann@example.com
  - user:u2$email|string:ben@example.com
  - user:u3$email|string:cleo@example.com
  - user:u4$email|string:dan@example.com

scenarios:
  - name: owners and admins change a todo
    checks:
      - entity: todo:1
        subject: user:u2
        context: {data: {resource_ownerID: ben@example.com}}
        assertions: {can_update_todo: true, can_delete_todo: true}
      - entity: todo:1
        subject: user:u1
        context: {data: {resource_ownerID: ben@example.com}}
        assertions: {can_update_todo: true}

  - name: other editors, viewers and strangers don't
    checks:
      - entity: todo:1
        subject: user:u3
        context: {data: {resource_ownerID: ben@example.com}}
        assertions: {can_create_todo: true, can_update_todo: false}
      - entity: todo:1
        subject: user:u4
        context: {data: {resource_ownerID: dan@example.com}}
        assertions: {can_read_todos: true, can_update_todo: false}
      - entity: todo:1
        subject: user:stranger
        context: {data: {resource_ownerID: ben@example.com}}
        assertions: {can_read_todos: false, can_update_todo: false}
