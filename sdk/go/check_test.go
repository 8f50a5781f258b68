package ringward

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"ringward/internal/wire"
)

func TestUndecidedItemIsCheckedAlone(t *testing.T) {
	results := []*wire.ItemResult{{Can: wire.CheckResult_CHECK_RESULT_DENIED}, {Error: &wire.ItemError{Code: 14}}}
	f := newFake(t, replies(&wire.DecideResponse{Results: results}, allowed))
	verdicts, err := f.CheckMany(t.Context(), []Question{{ann, view}, {ann, view}})
	wantError(t, err, nil, "")
	want(t, slices.Equal(verdicts, []bool{false, true}), true)
	want(t, f.calls.Load(), 2)
}

func TestStalenessBoundReplacesThatOfTheContext(t *testing.T) {
	f := newFake(t, func(_ int, stream grpc.ServerStream) error {
		bounds := metadata.ValueFromIncomingContext(stream.Context(), "ringward-max-staleness")
		return stream.SendMsg(&wire.ExplainResponse{Can: allowed.Can, Text: strings.Join(bounds, ",")})
	})
	ctx := metadata.AppendToOutgoingContext(t.Context(), "ringward-max-staleness", "7")
	for bound, text := range map[time.Duration]string{0: "0", 1: "0", 1140 * time.Millisecond: "1.14", math.MaxInt64: "999999999"} {
		found, _ := f.Explain(ctx, ann, view, MaxStaleness(bound))
		want(t, found.Text, text)
	}
	found, _ := f.Explain(ctx, ann, view)
	want(t, found.Text, "7")
}

func TestReplacedSnapTokenIsLoggedOnce(t *testing.T) {
	logged := captureLog(t)
	f := newFake(t, func(number int, stream grpc.ServerStream) error {
		if number > 1 {
			stream.SetHeader(metadata.Pairs("ringward-snap-token", "replaced"))
		}
		return stream.SendMsg(allowed)
	})
	for _, warnings := range []int{0, 1, 1} {
		wantError(t, f.Require(t.Context(), ann, view, SnapToken("s0")), nil, "")
		want(t, strings.Count(logged.String(), "answered at the newest state"), warnings)
	}
}
