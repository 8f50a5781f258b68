// Command driver calls the Go client for the shared scenarios. tests/sdk/languages/driver.py defines its protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"log"
	"os"
	"slices"
	"time"

	"ringward"
)

type request struct {
	item
	Op, Address, Token, Permission, Reason, Schema, Version, Name, Cursor string

	Tenant                                       *string
	Timeout                                      *float64
	Background                                   *bool
	Limit                                        *int
	Size                                         int
	Schemas, Heartbeats                          bool
	Tokens, Entities, Among, Columns, Relations  []string
	Checks                                       [][3]any
	Context                                      object
	Contextual, Facts, Selections, Delete, Write []item

	MustExist     []item   `json:"must_exist"`
	MustNotExist  []item   `json:"must_not_exist"`
	EntityType    string   `json:"entity_type"`
	SubjectType   string   `json:"subject_type"`
	SnapToken     string   `json:"snap_token"`
	SchemaVersion string   `json:"schema_version"`
	EntityTypes   []string `json:"entity_types"`
	IDPrefix      *string  `json:"id_prefix"`
	MaxStaleness  *float64 `json:"max_staleness"`
	NotAfter      *int64   `json:"not_after"`

	BelongsTo        []string `json:"belongs_to"`
	LiftRestrictions bool     `json:"lift_restrictions"`
	Examples         uint32   `json:"examples"`
	LiftBans         bool     `json:"lift_bans"`
	ReviveGrants     bool     `json:"revive_grants"`
}

type driver struct {
	client     *ringward.Client
	nextCommit func() (ringward.Event, error, bool)
	stopWatch  func()
	plan       ringward.CascadePlan
}

func main() {
	d := driver{stopWatch: func() {}}
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	input.UseNumber()
	input.DisallowUnknownFields()
	for {
		var r request
		if err := input.Decode(&r); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		result, err := d.handle(context.Background(), r)
		reply := object{"result": result}
		if err != nil {
			reply = object{"error": plainError(err)}
		}
		if err := output.Encode(reply); err != nil {
			log.Fatal(err)
		}
	}
}

func (d *driver) handle(ctx context.Context, r request) (any, error) {
	switch r.Op {
	case "connect":
		return nil, d.connect(r)
	case "using":
		d.client = d.client.Using(r.settings()...)
		return nil, nil
	case "plan_cascade":
		plan, err := d.client.PlanCascade(ctx, ringward.Cascade{Entities: mapped(r.Entities, entityOf), BelongsTo: r.BelongsTo})
		if err == nil {
			d.plan = plan
		}
		return plainEffects(plan.CascadeEffects), err
	case "apply_cascade":
		result, err := d.client.ApplyCascade(ctx, d.plan, ringward.CascadeOptions{LiftRestrictions: r.LiftRestrictions, Reason: r.Reason})
		plain := plainEffects(result.CascadeEffects)
		plain["snap_token"], plain["request_id"] = result.SnapToken, result.RequestID
		return plain, err
	case "watch":
		d.stopWatch()
		d.nextCommit, d.stopWatch = iter.Pull2(d.client.WatchWith(ctx, r.SnapToken, r.watchOptions()...))
		return nil, nil
	case "next_commit":
		commit, err, ok := d.nextCommit()
		if !ok {
			return nil, errors.New("the watch has ended")
		}
		return object{
			"snap_token": commit.SnapToken, "schema_version": commit.SchemaVersion,
			"written": plainFacts(commit.Written), "deleted": plainFacts(commit.Deleted), "pending": plainFacts(commit.Pending),
		}, err
	}
	return manage(ctx, d.client, r)
}

func (d *driver) connect(r request) (err error) {
	d.stopWatch()
	if d.client != nil {
		d.client.Close()
	}
	token := ringward.WithToken(r.Token)
	if len(r.Tokens) > 0 {
		calls := 0
		token = ringward.WithTokenFunc(func(context.Context) (string, error) {
			calls++
			return r.Tokens[min(calls, len(r.Tokens))-1], nil
		})
	}
	settings := mapped(r.settings(), func(s ringward.Setting) ringward.Option { return s })
	d.client, err = ringward.New(r.Address, append(settings, token)...)
	return err
}

func (r request) settings() (all []ringward.Setting) {
	if r.Tenant != nil {
		all = append(all, ringward.WithTenant(*r.Tenant))
	}
	if r.Background != nil {
		all = append(all, ringward.WithBackground(*r.Background))
	}
	if r.Timeout != nil {
		all = append(all, ringward.WithTimeout(time.Duration(*r.Timeout*float64(time.Second))))
	}
	return all
}

func (r request) watchOptions() (all []ringward.WatchOption) {
	if r.EntityTypes != nil {
		all = append(all, ringward.EntityTypes(r.EntityTypes...))
	}
	if r.Relations != nil {
		all = append(all, ringward.Relations(r.Relations...))
	}
	if r.Schemas {
		all = append(all, ringward.Schemas())
	}
	if r.Heartbeats {
		all = append(all, ringward.Heartbeats())
	}
	return all
}

func (r request) queryOptions() []ringward.QueryOption {
	all := []ringward.QueryOption{
		ringward.ContextData(r.Context), ringward.Contextual(mapped(r.Contextual, item.fact)...),
		ringward.SnapToken(r.SnapToken), ringward.SchemaVersion(r.SchemaVersion),
	}
	if r.MaxStaleness != nil {
		all = append(all, ringward.MaxStaleness(time.Duration(*r.MaxStaleness*float64(time.Second))))
	}
	return all
}

func (r request) readOptions() []ringward.ReadOption {
	all := mapped(r.queryOptions(), func(o ringward.QueryOption) ringward.ReadOption { return o })
	if r.IDPrefix != nil {
		all = append(all, ringward.IDPrefix(*r.IDPrefix))
	}
	if r.Relations != nil {
		all = append(all, ringward.Relations(r.Relations...))
	}
	return all
}

// manage handles the operations on data, schemas and tenants.
func manage(ctx context.Context, c *ringward.Client, r request) (any, error) {
	writer := c.Using(ringward.WithReason(r.Reason))
	write, remove, apply := writer.Write, writer.Delete, c.Apply
	if r.NotAfter != nil {
		limit := time.Unix(*r.NotAfter, 0)
		write, remove, apply = writer.NotAfter(limit).Write, writer.NotAfter(limit).Delete, c.NotAfter(limit).Apply
	}
	switch r.Op {
	case "relationships":
		found, err := ringward.Collect(c.RelationshipsWith(ctx, r.match(), r.readOptions()...))
		return plainFacts(found), err
	case "attributes":
		found, err := ringward.Collect(c.AttributesWith(ctx, r.match(), r.queryOptions()...))
		return plainFacts(found), err
	case "count":
		return c.Count(ctx, r.match(), r.readOptions()...)
	case "current_token":
		return c.CurrentToken(ctx)
	case "write":
		return plainResult(write(ctx, mapped(r.Facts, item.fact)...))
	case "add":
		return plainResult(writer.Add(ctx, mapped(r.Facts, item.fact)...))
	case "delete":
		return plainResult(remove(ctx, mapped(r.Selections, item.selection)...))
	case "apply":
		return plainResult(apply(ctx, r.change()))
	case "preview":
		preview, err := c.Preview(ctx, r.change(), ringward.PreviewOptions{Examples: r.Examples})
		return plainPreview(preview), err
	case "write_schema":
		var effects []ringward.SchemaEffect
		if r.LiftBans {
			effects = append(effects, ringward.LiftBans)
		}
		if r.ReviveGrants {
			effects = append(effects, ringward.ReviveGrants)
		}
		return writer.WriteSchema(ctx, r.Schema, effects...)
	case "read_schema":
		return c.ReadSchema(ctx, r.Version)
	case "create_tenant":
		return nil, writer.CreateTenant(ctx, *r.Tenant, r.Name)
	case "delete_tenant":
		return nil, writer.DeleteTenant(ctx, *r.Tenant)
	case "tenants":
		found, err := ringward.Collect(c.Tenants(ctx))
		return mapped(found, func(t ringward.Tenant) object { return object{"id": t.ID, "name": t.Name} }), err
	}
	return ask(ctx, c, r)
}

// ask handles checks and lookups.
func ask(ctx context.Context, c *ringward.Client, r request) (any, error) {
	subject := subjectOf(r.Subject)
	target := func(entity string) ringward.Permission { return entityOf(entity).Permission(r.Permission) }
	lookup := ringward.Lookup{Type: r.EntityType, Permission: r.Permission, Columns: map[string]ringward.Column{}}
	options := r.queryOptions()
	lookupOptions := mapped(options, func(o ringward.QueryOption) ringward.LookupOption { return o })
	if r.Limit != nil {
		lookupOptions = append(lookupOptions, ringward.Limit(*r.Limit))
	}
	switch r.Op {
	case "check":
		return c.Check(ctx, subject, target(*r.Entity), options...)
	case "require":
		return nil, c.Require(ctx, subject, target(*r.Entity), options...)
	case "check_many":
		return c.CheckMany(ctx, mapped(r.Checks, questionOf), options...)
	case "filter":
		return ringward.Filter(ctx, c, subject, r.Entities, target, options...)
	case "explain":
		found, err := c.Explain(ctx, subject, target(*r.Entity), options...)
		return object{"allowed": found.Allowed, "sentence": found.Sentence, "evidence": plainFacts(found.Evidence)}, err
	case "permissions":
		return c.Permissions(ctx, subject, entityOf(*r.Entity), options...)
	case "expand":
		found, err := c.Expand(ctx, target(*r.Entity), options...)
		return plainExpansion(found), err
	case "grants":
		if r.Subject == nil {
			found, err := c.Grants(ctx, target(*r.Entity), options...)
			return mapped(found, plainGrant), err
		}
		found, err := c.GrantsOf(ctx, subject, target(*r.Entity), options...)
		return mapped(found, plainGrant), err
	case "entities_page":
		page, err := c.EntitiesPage(ctx, subject, lookup, r.Size, r.Cursor, options...)
		return object{"ids": page.IDs, "cursor": page.Cursor}, err
	case "subjects_page":
		page, err := c.SubjectsPage(ctx, ringward.SubjectType{Type: r.SubjectType}, target(*r.Entity), r.Size, r.Cursor, options...)
		return object{"ids": page.IDs, "everyone": page.Everyone, "excluded": page.Excluded, "cursor": page.Cursor}, err
	case "lookup_entities":
		return ringward.Collect(c.LookupEntities(ctx, subject, lookup, lookupOptions...))
	case "lookup_filter":
		for _, name := range r.Columns {
			lookup.Columns[name] = ringward.Column{}
		}
		found, err := c.LookupFilter(ctx, subject, lookup, lookupOptions...)
		return plainCondition(found), err
	case "lookup_subjects":
		kind := ringward.SubjectType{Type: r.SubjectType}
		if r.Relation != nil {
			kind.Relation = *r.Relation
		}
		found, err := c.LookupSubjects(ctx, kind, target(*r.Entity), options...)
		members := slices.DeleteFunc(r.Among, func(id string) bool { return !found.Contains(id) })
		return object{"ids": found.IDs, "everyone": found.Everyone, "excluded": found.Excluded, "members": members}, err
	}
	panic("unknown op " + r.Op)
}
