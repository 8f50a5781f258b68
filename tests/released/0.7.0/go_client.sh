# The Go client's background calls, and its test helper on the node that TEST_RINGWARD_ADDRESS names.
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

func TestABackgroundWriteReachesTheNamedNode(t *testing.T) {
	text, _ := os.ReadFile("schema.perm")
	tenant := ringwardtest.New(t, ringwardtest.Config{Schema: string(text)})
	if tenant.Address != os.Getenv("GRPC") {
		t.Error("another node:", tenant.Address)
	}
	ann, diary := schema.User("ann"), schema.Document("diary")
	if _, err := tenant.Client.Using(ringward.WithBackground(true)).Write(t.Context(), diary.Owner().Is(ann)); err != nil {
		t.Fatal(err)
	}
	if allowed, err := tenant.Client.Check(t.Context(), ann, diary.View()); !allowed || err != nil {
		t.Error(allowed, err)
	}
}
END
cp "$GO_CLIENT/go.sum" .
TEST_RINGWARD_ADDRESS=$GRPC go test -mod=mod -count=1
