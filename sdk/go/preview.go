package ringward

import (
	"context"
	"time"

	"ringward/internal/wire"
)

// Preview tells who would gain and who would lose access by a change.
type Preview struct {
	MayWiden    bool               // whether anyone gains any permission, or may
	MayNarrow   bool               // whether anyone loses any, or may
	Permissions []PermissionImpact // those that change, or may
	SnapToken   string             // the state to which the change was applied
}

// PermissionImpact tells how a change affects one permission.
type PermissionImpact struct {
	Permission string // such as "document.view"
	MayWiden   bool   // whether a gain was found, or cannot be ruled out
	MayNarrow  bool   // the same for a loss
	Incomplete string // why some entities were not compared; empty if all were
	Changes    []AccessChange
	Summary    []string // the result as lines for people
}

// AccessChangeKind tells how the answers to some checks change.
type AccessChangeKind string

// The kinds other than AccessGain and AccessLoss are for checks that need context data, or fail.
const (
	AccessGain         AccessChangeKind = "gain"
	AccessLoss         AccessChangeKind = "loss"
	AccessPossibleGain AccessChangeKind = "possible_gain"
	AccessPossibleLoss AccessChangeKind = "possible_loss"
	AccessUndecided    AccessChangeKind = "undecided"
)

// AccessChange counts the checks of one permission, for one type of subject, whose answers change in the same way.
type AccessChange struct {
	Kind             AccessChangeKind
	SubjectType      string // such as "user" or "team#member"; empty for the types that only an attribute or a rule allows
	Everyone         bool   // whether subjects that occur in no stored data are affected too
	Subjects         int    // how many are affected on some entity; with Everyone, how many are affected on none
	Entities         int    // how many stored entities have an affected subject
	UnstoredEntities bool   // whether entities without stored data are affected too
	Examples         []ChangedCheck
	AsOf             *time.Time // set if access differs so only later, when a changed relationship starts or ends
}

// ChangedCheck is a check whose answer changes. An empty id stands for any id that occurs in no stored data.
type ChangedCheck struct{ EntityID, SubjectID string }

// PreviewOptions are the options of [Client.Preview].
type PreviewOptions struct {
	Examples uint32 // how many subjects to name for each change, up to 1000; zero means 5
}

// Preview returns who would gain and who would lose access if [Client.Apply] made a change, and changes nothing. It
// needs the role read, and fails where Apply would. What the node cannot compare before the deadline is incomplete.
func (c *Client) Preview(ctx context.Context, change Change, options PreviewOptions) (Preview, error) {
	apply, err := c.applyRequest(change, nil)
	if err != nil {
		return Preview{}, err
	}
	response, err := c.read[wire.PreviewResponse](ctx, "/ringward.v1.Preview/PreviewApply", &wire.PreviewApplyRequest{
		TenantId:      apply.TenantId,
		Preconditions: apply.Preconditions,
		Deletes:       apply.Deletes,
		Relationships: apply.Relationships,
		Attributes:    apply.Attributes,
		Examples:      options.Examples,
	})
	if err != nil {
		return Preview{}, err
	}
	if response.SnapToken == "" {
		return Preview{}, invalidResponse("the preview has no snap token")
	}
	preview := Preview{SnapToken: response.SnapToken}
	for _, each := range response.Results {
		if each.MayWiden || each.MayNarrow {
			preview.MayWiden = preview.MayWiden || each.MayWiden
			preview.MayNarrow = preview.MayNarrow || each.MayNarrow
			preview.Permissions = append(preview.Permissions, decodeImpact(each))
		}
	}
	return preview, nil
}

func decodeImpact(found *wire.PermissionImpact) PermissionImpact {
	impact := PermissionImpact{
		Permission: found.EntityType + "." + found.Permission,
		MayWiden:   found.MayWiden,
		MayNarrow:  found.MayNarrow,
		Incomplete: found.Incomplete,
		Summary:    found.Summary,
	}
	for _, each := range found.Changes {
		change := AccessChange{
			Kind:             decodeChangeKind(each.Kind),
			SubjectType:      each.SubjectType,
			Everyone:         each.Everyone,
			Subjects:         int(each.Subjects),
			Entities:         int(each.Entities),
			UnstoredEntities: each.UnstoredEntities,
			AsOf:             decodeTime(each.AsOf),
		}
		for _, example := range each.Examples {
			change.Examples = append(change.Examples, ChangedCheck{example.EntityId, example.SubjectId})
		}
		impact.Changes = append(impact.Changes, change)
	}
	return impact
}

func decodeChangeKind(kind wire.AccessChangeKind) AccessChangeKind {
	switch kind {
	case wire.AccessChangeKind_ACCESS_CHANGE_KIND_GAIN:
		return AccessGain
	case wire.AccessChangeKind_ACCESS_CHANGE_KIND_LOSS:
		return AccessLoss
	case wire.AccessChangeKind_ACCESS_CHANGE_KIND_POSSIBLE_GAIN:
		return AccessPossibleGain
	case wire.AccessChangeKind_ACCESS_CHANGE_KIND_POSSIBLE_LOSS:
		return AccessPossibleLoss
	}
	return AccessUndecided
}
