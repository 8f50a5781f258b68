package ringward

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"

	"ringward/internal/wire"
)

var (
	ann       = Entity{"user", "ann"}
	plan      = Entity{"document", "plan"}
	view      = plan.Permission("view")
	owner     = plan.Relationship("owner", ann)
	documents = Lookup{Type: "document", Permission: "view", ID: Text("id")}
	noMethod  = status.Error(codes.Unimplemented, "Method not found!")
	allowed   = &wire.PermissionCheckResponse{Can: wire.CheckResult_CHECK_RESULT_ALLOWED}
)

// handler answers a call; they are numbered from 1.
type handler func(number int, stream grpc.ServerStream) error

// fake is a client and a server in memory, so it works under the virtual clock of synctest.
type fake struct {
	*Client
	calls    atomic.Int32
	lastConn atomic.Pointer[mutableConn]
}

// mutableConn drops what it receives once it is muted, as a broken route does.
type mutableConn struct {
	net.Conn
	isMuted atomic.Bool
}

func (c *mutableConn) Read(buffer []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(buffer); err != nil || !c.isMuted.Load() {
			return n, err
		}
	}
}

func newFake(t *testing.T, handle handler, options ...Option) *fake {
	f, listener := &fake{}, bufconn.Listen(1<<20)
	serve(t, listener, func(_ any, stream grpc.ServerStream) error { return handle(int(f.calls.Add(1)), stream) })
	dialer := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := listener.DialContext(ctx)
		f.lastConn.Store(&mutableConn{Conn: conn})
		return f.lastConn.Load(), err
	})
	f.Client = connect(t, "passthrough:///fake", append(options, WithDialOptions(dialer))...)
	return f
}

func serve(t *testing.T, listener net.Listener, handle grpc.StreamHandler) {
	server := grpc.NewServer(grpc.UnknownServiceHandler(handle), grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second}))
	go server.Serve(listener)
	t.Cleanup(server.Stop)
}

func connect(t *testing.T, address string, options ...Option) *Client {
	client, err := New(address, append(options, WithTimeout(0))...)
	wantError(t, err, nil, "")
	t.Cleanup(func() { client.Close() })
	return client
}

// replies answers each call with the next message or error, and repeats the last.
func replies(all ...any) handler {
	return func(number int, stream grpc.ServerStream) error {
		reply := all[min(number, len(all))-1]
		if err, ok := reply.(error); ok {
			return err
		}
		return stream.SendMsg(reply)
	}
}

func hang(_ int, stream grpc.ServerStream) error {
	<-stream.Context().Done()
	return stream.Context().Err()
}

func refusal(code codes.Code, reason string) error {
	s, _ := status.New(code, reason).WithDetails(&errdetails.ErrorInfo{Reason: reason})
	return s.Err()
}

func busy(delay time.Duration) error {
	s := status.Convert(refusal(codes.ResourceExhausted, "BUSY"))
	s, _ = s.WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(delay)})
	return s.Err()
}

func errorOf[T any](_ T, err error) error { return err }

func wantError(t *testing.T, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || (err != nil && !strings.Contains(err.Error(), text)) {
		t.Fatalf("got the error %v, want %v with %q", err, kind, text)
	}
}

func want[T comparable](t *testing.T, got, wanted T) {
	t.Helper()
	if got != wanted {
		t.Fatalf("got %v, want %v", got, wanted)
	}
}
