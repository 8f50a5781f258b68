package ringward

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"ringward/internal/wire"
)

// Tenant is a registered tenant.
type Tenant struct {
	ID, Name  string
	CreatedAt time.Time
}

// SchemaEffect is an effect of a schema on stored rows, which a node refuses unless the caller names it.
type SchemaEffect string

const (
	// LiftBans lets stored bans stop counting.
	LiftBans SchemaEffect = "lifted-bans"
	// ReviveGrants lets grants that an earlier version left behind count again.
	ReviveGrants SchemaEffect = "revived-grants"
)

// WriteSchema stores the text of a schema as the tenant's newest, and returns its version. A return to the previous
// version needs no effects; what it lifts or revives is logged with [slog].
func (c *Client) WriteSchema(ctx context.Context, text string, effects ...SchemaEffect) (string, error) {
	if len(effects) > 0 {
		names := make([]string, len(effects))
		for i, effect := range effects {
			names[i] = string(effect)
		}
		ctx = metadata.AppendToOutgoingContext(ctx, "ringward-allow", strings.Join(names, ","))
	}
	var headers metadata.MD
	request := &wire.SchemaWriteRequest{TenantId: c.tenant, Schema: text}
	response, err := c.change[wire.SchemaWriteResponse](ctx, "/base.v1.Schema/Write", request, grpc.Header(&headers))
	if err != nil {
		return "", err
	}
	for _, warning := range headers.Get("ringward-warning") {
		slog.WarnContext(ctx, "ringward: "+warning, "tenant", c.tenant)
	}
	if response.SchemaVersion == "" {
		return "", invalidResponse("the written schema has no version")
	}
	return response.SchemaVersion, nil
}

// ReadSchema returns the text of a schema version, or for "" of the newest. If there is none, the error is a
// [CallFailed] with [codes.NotFound].
func (c *Client) ReadSchema(ctx context.Context, version string) (string, error) {
	request := &wire.BackupListSchemasRequest{TenantId: c.tenant, Version: version, PageSize: 1}
	response, err := c.read[wire.BackupListSchemasResponse](ctx, "/ringward.v1.Backup/ListSchemas", request)
	if err != nil {
		return "", err
	}
	if len(response.Versions) == 0 || (version != "" && response.Versions[0].Version != version) {
		message := fmt.Sprintf("tenant %q has no schema", c.tenant)
		if version != "" {
			message += fmt.Sprintf(" version %q", version)
		}
		return "", &CallFailed{Code: codes.NotFound, Reason: "ERROR_CODE_SCHEMA_NOT_FOUND", Message: message}
	}
	return response.Versions[0].Schema, nil
}

// CreateTenant registers a tenant.
func (c *Client) CreateTenant(ctx context.Context, id, name string) error {
	request := &wire.TenantCreateRequest{Id: id, Name: name}
	response, err := c.change[wire.TenantCreateResponse](ctx, "/base.v1.Tenancy/Create", request)
	if err == nil && response.Tenant == nil {
		return invalidResponse("the creation of tenant %q is not confirmed", id)
	}
	return err
}

// DeleteTenant deletes a tenant with its schemas and data.
func (c *Client) DeleteTenant(ctx context.Context, id string) error {
	response, err := c.change[wire.TenantDeleteResponse](ctx, "/base.v1.Tenancy/Delete", &wire.TenantDeleteRequest{Id: id})
	if err == nil && response.TenantId == "" {
		return invalidResponse("the deletion of tenant %q is not confirmed", id)
	}
	return err
}

// Tenants yields the registered tenants in order of id.
func (c *Client) Tenants(ctx context.Context) iter.Seq2[Tenant, error] {
	return paged(func(token string, _ int) (tenants []Tenant, next string, err error) {
		request := &wire.TenantListRequest{PageSize: pageSize, ContinuousToken: token}
		page, err := c.read[wire.TenantListResponse](ctx, "/base.v1.Tenancy/List", request)
		for _, each := range page.Tenants {
			tenants = append(tenants, Tenant{each.Id, each.Name, each.CreatedAt.AsTime()})
		}
		return tenants, page.ContinuousToken, err
	})
}
