# The test helper for Go, on a node that it starts and on a running one.
echo 'entity user {} entity document { relation owner @user  permission view = owner }' >schema.perm
go mod init app
go mod edit -require=ringward@v0.0.0 -replace="ringward=$GO_CLIENT"
mkdir schema
ringward schema types schema.perm --language go --output schema/schema.go
cat >app_test.go <<'END'
package app

import (
	"os"
	"testing"

	"app/schema"
	"ringward"
	"ringward/ringwardtest"
)

func TestEachTenantHasItsOwnRows(t *testing.T) {
	text, _ := os.ReadFile("schema.perm")
	ann, diary := schema.User("ann"), schema.Document("diary")
	for _, config := range []ringwardtest.Config{{}, {Program: "ringward"}, {Address: os.Getenv("GRPC")}} {
		config.Schema = string(text)
		empty := ringwardtest.New(t, config)
		config.Rows = []ringward.Fact{diary.Owner().Is(ann)}
		filled := ringwardtest.New(t, config)
		if allowed, err := empty.Client.Check(t.Context(), ann, diary.View()); allowed || err != nil {
			t.Error("without rows:", allowed, err)
		}
		if allowed, err := filled.Client.Check(t.Context(), ann, diary.View()); !allowed || err != nil {
			t.Error("with rows:", allowed, err)
		}
		if empty.ID == filled.ID || empty.Address != filled.Address {
			t.Error("expected two tenants on one node")
		}
	}
}
END
cp "$GO_CLIENT/go.sum" .
go test -mod=mod -count=1
