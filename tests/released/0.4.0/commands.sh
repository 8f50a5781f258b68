# A pipeline for a schema in several files: format, validate, generate types, and write to many tenants.
mkdir -p schema/billing
echo 'entity user {} entity organization { relation admin @user }' >schema/core.perm
cat >schema/billing/invoices.perm <<'END'
extend entity organization {
  relation accountant @user
}

entity invoice {
  relation organization @organization
  permission pay = organization.accountant or organization.admin
}
END
echo 'not a schema' >schema/.draft.perm
exits 1 ringward schema format schema --check
ringward schema format schema
ringward schema format schema --check

cat >billing.yaml <<'END'
schema: schema
relationships: ["invoice:7#organization@organization:acme", "organization:acme#accountant@user:ann"]
scenarios:
  - checks:
      - {entity: "invoice:7", subject: "user:ann", assertions: {pay: true}}
END
ringward validate billing.yaml

for tenant in prod-acme prod-globex; do ringward schema write schema/core.perm --tenant $tenant; done
echo 'entity user {} entity team {}' | ringward schema write - --tenant initech
ringward schema diff schema --tenants 'prod-*' --fail-on-gain
exits 2 ringward schema write schema --tenants 'test-*'
exits 4 ringward schema write schema --all-tenants --previous schema/core.perm
prints 'relation accountant' ringward schema read --tenant prod-globex
ringward schema write schema --all-tenants --skip-different
prints 'entity team' ringward schema read --tenant initech
ringward schema write schema/core.perm schema/billing/invoices.perm --all-tenants --overwrite-different
prints 'entity invoice' ringward schema read --tenant initech

for language in typescript go; do ringward schema types schema --language $language --output "types.$language"; done
ringward schema types schema --language python --output names.py
ringward schema types schema --language python --output names.py --check
exits 1 ringward schema types schema/core.perm --language python --output names.py --check
python - <<'END'
import os

from names import Client, Invoice, Organization, User

authz = Client(os.environ["GRPC"], tenant="prod-acme", timeout=60)
acme, ann = Organization("acme"), User("ann")
authz.write(Invoice(7).relationship("organization", acme), acme.relationship("accountant", ann))
assert authz.check(ann, "pay", Invoice(7))
assert list(authz.lookup_entities(ann, "pay", Invoice.type)) == ["7"]
assert authz.delete(acme.match(relation="accountant")).deleted == 1
END
