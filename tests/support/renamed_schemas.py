"""The versions of a schema around the rename of a ban, a userset and an attribute."""

OLD = """entity user {}
entity team {
  relation member @user
}
entity doc {
  relation viewer @user @team#member
  relation blocked @user @team#member
  attribute public boolean
  permission view = (viewer or public) not blocked
}
"""
NEW = OLD.replace("member", "people").replace("blocked", "banned").replace("public", "open")
LIVE = (
    NEW.replace("people @user", "people @user renamed from member")
    .replace("banned @user @team#people", "banned @user @team#people renamed from blocked")
    .replace("open boolean", "open boolean renamed from public")
)
BOTH = (
    LIVE.replace(" renamed from member", "\n  relation member @user")
    .replace(" renamed from blocked", "\n  relation blocked @user @team#member")
    .replace(" renamed from public", "\n  attribute public boolean")
)
NEITHER = "entity user {}\nentity doc {\n  relation viewer @user\n  permission view = viewer\n}\n"
