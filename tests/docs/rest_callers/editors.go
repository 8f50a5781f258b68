package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"

	api "github.com/GIT_USER_ID/GIT_REPO_ID" // the generator's default name of the module
)

func main() {
	config := api.NewConfiguration()
	config.Servers[0].URL = "http://localhost:3476"
	ctx := context.WithValue(context.Background(), api.ContextAccessToken, os.Getenv("RINGWARD_TOKEN"))
	found, _, err := api.NewAPIClient(config).LookupAPI.LookupSubjects(ctx, "t1").
		PermissionLookupSubjectRequest(api.PermissionLookupSubjectRequest{
			Metadata:         api.PermissionLookupSubjectRequestMetadata{Depth: 20},
			Entity:           api.Entity{Type: "document", Id: "plan"},
			Permission:       "edit",
			SubjectReference: api.RelationReference{Type: "user"},
		}).Execute()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(found.SubjectIds)

	// The number also fits DoubleValue, and a later release may add fields.
	var attribute api.Attribute
	err = json.Unmarshal([]byte(`{"entity": {"type": "document", "id": "plan"}, "added_later": 1,
		"value": {"@type": "type.googleapis.com/base.v1.IntegerValue", "data": 3}}`), &attribute)
	if err != nil || attribute.Value.Get().IntegerValue == nil {
		log.Fatal("not read as an integer: ", err)
	}
}
