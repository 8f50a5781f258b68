package ringward

import (
	"context"

	"google.golang.org/protobuf/types/known/anypb"

	"ringward/internal/wire"
)

// ExpansionOperator says what a node of an [Expansion] is.
type ExpansionOperator string

const (
	ExpansionUnion        ExpansionOperator = "union"        // one of the Children holds
	ExpansionIntersection ExpansionOperator = "intersection" // each of the Children holds
	ExpansionExclusion    ExpansionOperator = "exclusion"    // the first of the Children holds, and no other
	ExpansionSubjects     ExpansionOperator = "subjects"     // the Subjects have a relation
	ExpansionAttribute    ExpansionOperator = "attribute"    // Values has a boolean attribute
	ExpansionRule         ExpansionOperator = "rule"         // Values has the attributes that a rule is called with
)

// Expansion is the tree of the relations, attributes and rules that make up a permission of an entity.
type Expansion struct {
	Entity     Entity
	Permission string
	Operator   ExpansionOperator
	Children   []Expansion
	Subjects   []Subject
	Values     map[string]any // by attribute, of the types of [Attribute.Value]
}

// Expand returns the tree of a permission or relation. It evaluates no rules; [Client.LookupSubjects] tells who has
// the permission.
func (c *Client) Expand(ctx context.Context, target Target, options ...QueryOption) (Expansion, error) {
	q := c.newQuery(options)
	request := &wire.PermissionExpandRequest{
		TenantId: c.tenant, Context: q.wireContext,
		Metadata: &wire.PermissionExpandRequestMetadata{
			SchemaVersion: q.metadata.SchemaVersion, SnapToken: q.metadata.SnapToken, Depth: q.metadata.Depth,
		},
	}
	request.Entity, request.Permission = q.target(target)
	response, err := c.ask[wire.PermissionExpandResponse](ctx, q, "/base.v1.Permission/Expand", request)
	if err != nil {
		return Expansion{}, err
	}
	return decodeExpansion(response.Tree)
}

var expansionOperators = map[wire.ExpandTreeNode_Operation]ExpansionOperator{
	wire.ExpandTreeNode_OPERATION_UNION:        ExpansionUnion,
	wire.ExpandTreeNode_OPERATION_INTERSECTION: ExpansionIntersection,
	wire.ExpandTreeNode_OPERATION_EXCLUSION:    ExpansionExclusion,
}

func decodeExpansion(tree *wire.Expand) (e Expansion, err error) {
	e.Entity, e.Permission = Entity{tree.GetEntity().GetType(), tree.GetEntity().GetId()}, tree.GetPermission()
	switch leaf := tree.GetLeaf().GetType().(type) {
	case *wire.ExpandLeaf_Subjects:
		e.Operator = ExpansionSubjects
		for _, subject := range leaf.Subjects.GetSubjects() {
			e.Subjects = append(e.Subjects, decodeSubject(subject))
		}
	case *wire.ExpandLeaf_Value:
		e.Operator = ExpansionAttribute
		e.Values, err = decodeValues(tree.Entity, map[string]*anypb.Any{e.Permission: leaf.Value})
	case *wire.ExpandLeaf_Values:
		e.Operator = ExpansionRule
		e.Values, err = decodeValues(tree.Entity, leaf.Values.GetValues())
	default:
		operation := tree.GetExpand().GetOperation()
		if e.Operator = expansionOperators[operation]; e.Operator == "" {
			return Expansion{}, invalidResponse("unknown operation %v in an expansion", operation)
		}
		e.Children, err = decodeAll(tree.GetExpand().Children, decodeExpansion)
	}
	if err != nil {
		return Expansion{}, err
	}
	return e, nil
}

func decodeValues(entity *wire.Entity, packed map[string]*anypb.Any) (map[string]any, error) {
	values := map[string]any{}
	for name, value := range packed {
		attribute, err := decodeAttribute(&wire.Attribute{Entity: entity, Attribute: name, Value: value})
		if err != nil {
			return nil, err
		}
		values[name] = attribute.Value
	}
	return values, nil
}
