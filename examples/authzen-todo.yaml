# A rule that compares a property of the resource with a stored attribute of the subject who asks.
#
#   ringward validate examples/authzen-todo.yaml
#
# The application sends a todo's owner as the property `ownerID`, an email address, and stores nothing about todos here.
# Users have other ids; their addresses and roles are stored. AuthZEN hands the property to rules as
# `context.data.resource_ownerID`, and `@user.NAME` tests the user who asks.
#
# The types and actions are those of the AuthZEN working group's Todo scenario. `admin` stands for both of its roles that
# may change the todos of others.

schema: |
  entity user {
    attribute email string
    attribute admin boolean
    attribute editor boolean
    attribute viewer boolean

    permission is_owner = owns(email)
    permission can_read_user = @user.viewer or @user.editor or @user.admin
  }

  entity todo {
    permission can_read_todos = @user.viewer or can_create_todo
    permission can_create_todo = @user.editor or @user.admin
    permission can_update_todo = @user.admin or (@user.editor and @user.is_owner)
    permission can_delete_todo = can_update_todo
  }

  rule owns(email string) {
    email != "" && has(context.data.resource_ownerID) && context.data.resource_ownerID == email
  }

attributes:
  - user:u1$admin|boolean:true
  - user:u2$editor|boolean:true
  - user:u3$editor|boolean:true
  - user:u4$viewer|boolean:true
  - user:u1$email|string:ann@example.com
  - user:u2$email|string:ben@example.com
  - user:u3$email|string:cleo@example.com
  - user:u4$email|string:dan@example.com

scenarios:
  - name: every role reads any user's profile
    checks:
      - {entity: "user:ben@example.com", subject: "user:u1", assertions: {can_read_user: true}}
      - {entity: "user:ben@example.com", subject: "user:u3", assertions: {can_read_user: true}}
      - {entity: "user:ben@example.com", subject: "user:u4", assertions: {can_read_user: true}}
      - {entity: "user:ben@example.com", subject: "user:stranger", assertions: {can_read_user: false}}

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
