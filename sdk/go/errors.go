package ringward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The kinds of errors, for [errors.Is].
var (
	// ErrDenied means that [Client.Require] got a denial.
	ErrDenied = errors.New("denied")
	// ErrTooMany means that a lookup has more results than its limit.
	ErrTooMany = errors.New("too many results")
	// ErrInvalidReference means that an entity, subject, name or [Match] is malformed. Nothing was written.
	ErrInvalidReference = errors.New("invalid reference")
	// ErrInvalidValue means that another argument cannot be used, or not exactly. Nothing was written.
	ErrInvalidValue = errors.New("invalid value")
	// ErrUnavailable means an outage, overload, timeout or server error. A change may have been applied.
	ErrUnavailable = errors.New("unavailable")
	// ErrPreconditionFailed means that a precondition of a change does not hold. Nothing was written.
	ErrPreconditionFailed = errors.New("precondition failed")
	// ErrTooLarge means that the request, or the work it takes, exceeds a limit. A retry does not help.
	ErrTooLarge = errors.New("too large")
	// ErrCommittedNotSynced means that [CommitSynced] has committed, but checks may not see the changes. Do not repeat
	// the transaction.
	ErrCommittedNotSynced = errors.New("committed, but not synced")
)

// CallFailed is the error of a call that a node refused or did not answer. It may match [ErrUnavailable],
// [ErrPreconditionFailed], [ErrTooLarge] or [ErrInvalidReference]. A timeout also matches [context.DeadlineExceeded].
// A call that its context cancelled matches only [context.Canceled].
type CallFailed struct {
	Message    string // the node's explanation, if it sent one
	Code       codes.Code
	Reason     string        // such as "ERROR_CODE_SCHEMA_NOT_FOUND"; may be empty
	DetailCode string        // narrows the reason, as "OUTSIDE_SCHEMA" does; may be empty
	RetryAfter time.Duration // positive if the node refused the call because it is busy

	kind, cause error
}

func (e *CallFailed) Error() string { return e.Message }

// Is reports whether target is the error's kind.
func (e *CallFailed) Is(target error) bool { return target == e.kind }

// Unwrap returns the error of the context or the token function, if that caused the failure.
func (e *CallFailed) Unwrap() error { return e.cause }

// IsOutsideSchema reports whether the schema lacks the type or permission of a check, lookup or filter. It is false if
// the tenant has no schema.
func IsOutsideSchema(err error) bool { return failureIn(err).DetailCode == "OUTSIDE_SCHEMA" }

// The wire has no codes for these cases, only texts: of nodes, of gRPC and, as HTTP statuses, of proxies.
var (
	oversized          = regexp.MustCompile(`larger than max|metadata size exceeds|header list size|from server: (413|431)`)
	brokenProxy        = regexp.MustCompile(`from server: 5\d\d`)
	resumePoint        = regexp.MustCompile(`; go on from the snap token (\S+)$`)
	malformedReference = regexp.MustCompile(`^(invalid \S+: embedded message failed validation \| caused by: )*` +
		`invalid ((Entity|Subject|Tuple|RelationReference)(Filter)?\.(Id|Type|Relation)|\w+\.EntityType): `)
)

// failureIn returns the CallFailed in an error, or else an empty one.
func failureIn(err error) *CallFailed {
	if failure, ok := errors.AsType[*CallFailed](err); ok {
		return failure
	}
	return new(CallFailed)
}

// failureOf translates the error of gRPC or of a context.
func (c *connection) failureOf(ctx context.Context, err error) error {
	s, isStatus := status.FromError(err)
	if !isStatus {
		s = status.FromContextError(err)
	}
	if s.Code() == codes.Internal && strings.HasPrefix(s.Message(), "grpc: error while marshaling") {
		return fmt.Errorf("%w: %s", ErrInvalidValue, s.Message()) // a string is not UTF-8, which is no outage
	}
	e := &CallFailed{Code: s.Code(), Message: cmp.Or(s.Message(), s.Code().String())}
	if e.Code == codes.Canceled && errors.Is(ctx.Err(), context.Canceled) {
		e.cause = context.Canceled
		return e
	}
	if e.Code == codes.DeadlineExceeded {
		e.cause = context.DeadlineExceeded
	}
	for _, detail := range s.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			e.Reason, e.DetailCode = detail.Reason, detail.Metadata["code"]
			e.Message = cmp.Or(detail.Metadata["explanation"], e.Message)
		case *errdetails.RetryInfo:
			e.RetryAfter = min(max(detail.RetryDelay.AsDuration(), time.Nanosecond), time.Hour)
		}
	}
	e.kind = kindOf(e)
	if e.Reason == "" {
		switch e.Code {
		case codes.Unavailable:
			e.Message = c.address + " cannot be reached: " + e.Message
		case codes.DeadlineExceeded:
			e.Message = c.address + " gave no answer in time: " + e.Message
		case codes.Unimplemented:
			e.Message = c.address + " does not have this call: " + e.Message
		}
	}
	return e
}

func kindOf(e *CallFailed) error {
	switch e.Code {
	case codes.FailedPrecondition:
		return ErrPreconditionFailed
	case codes.InvalidArgument:
		if strings.HasPrefix(e.Reason, "ERROR_CODE_MAX_") {
			return ErrTooLarge
		}
		if malformedReference.MatchString(e.Message) {
			return ErrInvalidReference
		}
	case codes.ResourceExhausted, codes.Internal, codes.Unknown:
		isOverLimit := e.Code == codes.ResourceExhausted && e.Reason != "" && e.RetryAfter == 0 && resumeToken(e) == ""
		if isOverLimit || oversized.MatchString(e.Message) {
			return ErrTooLarge
		}
		if e.Code != codes.Unknown || brokenProxy.MatchString(e.Message) {
			return ErrUnavailable
		}
	case codes.Unavailable, codes.DeadlineExceeded, codes.Aborted, codes.Canceled:
		return ErrUnavailable
	}
	return nil
}

// resumeToken returns the snap token with which a node has ended a watch that it had accepted, or "".
func resumeToken(err error) string {
	if found := resumePoint.FindStringSubmatch(err.Error()); found != nil {
		return found[1]
	}
	return ""
}

func invalidResponse(format string, args ...any) error {
	return &CallFailed{Code: codes.DataLoss, Message: "invalid response: " + fmt.Sprintf(format, args...)}
}
