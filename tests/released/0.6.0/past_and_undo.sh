# The commands for the past: --as-of and undo, with their exit codes.
now() { python -c 'from datetime import *; print(datetime.now(UTC).isoformat())'; }
undo_id() { sed -n 's/^to undo: ringward undo --request-id \([^ ]*\).*/\1/p' "$1"; }

echo 'entity user {} entity doc { relation viewer @user  relation banned @user  permission view = viewer not banned }' | ringward schema write -
ringward data write doc:1#viewer@user:ann doc:1#viewer@user:bob doc:1#viewer@user:eve doc:1#banned@user:eve
before=$(now)
ringward data delete doc --yes --reason OPS-7 2>deleted
mistake=$(undo_id deleted)

ringward check user:ann view doc:1 --as-of "$before"
test "$(ringward lookup doc:1#view@user --as-of "$before" 2>moment | xargs)" = "user:ann user:bob"
grep '^as of .*, with schema version' moment
exits 1 ringward explain user:eve view doc:1 --as-of "$before"
exits 2 ringward data count doc --as-of 3d 2>refused
grep earliest refused

# A row that was changed since is left, and the undo exits with 1.
prints '4 to restore, 0 to remove, 0 to leave' ringward undo --request-id "$mistake" --dry-run
ringward data write doc:1#viewer@user:bob
exits 1 ringward undo --request-id "$mistake" --since "$before" --until "$(now)" --yes --reason INC-204 >undone 2>&1
grep 'Undone: 3 restored, 0 removed, 1 left' undone

# An undo can be undone.
ringward undo --request-id "$(undo_id undone)" --yes
test "$(ringward data read doc)" = doc:1#viewer@user:bob
