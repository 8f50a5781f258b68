// Package ringward is the client of the Ringward authorization service.
//
//	client, err := ringward.New("localhost:3478", ringward.WithTenant("acme"))
//	allowed, err := client.Check(ctx, schema.User("ann"), schema.Document("plan").View())
//
// The command "ringward schema types" generates the package schema from your schema. Without it, pass plain values
// such as [Entity] and [Permission].
//
// An error is never a denial. An iterator yields at most one error, as its last pair; the items before it are then
// only a part of the list.
package ringward

import (
	"context"
	"crypto/tls"
	"fmt"
	"math"
	"net"
	"regexp"
	"strings"
	"sync"
	"time"
	"unicode"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// Client calls Ringward for one tenant. It is safe for concurrent use; make one for the application and share it.
type Client struct {
	*connection
	settings
}

// connection is what clients from [Client.Using] share.
type connection struct {
	address       string
	conn          *grpc.ClientConn
	dialOptions   []grpc.DialOption
	token         string
	tokenFunc     func(context.Context) (string, error)
	readBudget    retryBudget
	writeBudget   retryBudget // separate, so that a flood of checks does not fail a revocation
	replacedToken sync.Once   // limits the warning of a replaced snap token
}

type settings struct {
	tenant       string
	timeout      time.Duration
	depth        int32
	reason       string
	isBackground bool
}

// Option configures a client in [New].
type Option interface{ configure(*Client) }

// Setting is an [Option] that [Client.Using] accepts too.
type Setting func(*settings)

func (s Setting) configure(c *Client) { s(&c.settings) }

type connectionOption func(*connection)

func (o connectionOption) configure(c *Client) { o(c.connection) }

// WithTenant sets the tenant, by default "t1". With an empty one, calls fail.
func WithTenant(id string) Setting { return func(s *settings) { s.tenant = id } }

// WithTimeout limits each request, including its retries; by default to 5 s. Each page and each batch of 100 checks
// is a request. With 0, only the context sets a limit. A cascade gets at least five minutes.
func WithTimeout(timeout time.Duration) Setting { return func(s *settings) { s.timeout = timeout } }

// WithDepth sets how many levels a check may go down, by default 100.
func WithDepth(levels int32) Setting { return func(s *settings) { s.depth = levels } }

// WithReason sets the reason that the history records with each change.
func WithReason(reason string) Setting { return func(s *settings) { s.reason = reason } }

// WithBackground sets whether a node may delay reads and changes of relationships and attributes in favour of checks.
// That includes deletions, so don't revoke access with such a client.
func WithBackground(enabled bool) Setting { return func(s *settings) { s.isBackground = enabled } }

// WithToken sends a key or an OIDC token with each call.
func WithToken(token string) Option {
	return connectionOption(func(c *connection) { c.token, c.tokenFunc = token, nil })
}

// WithTokenFunc gets the token before each attempt, possibly from several goroutines. The function should cache its
// token, and return when the context ends. Its error counts as an outage.
func WithTokenFunc(fetch func(context.Context) (string, error)) Option {
	return connectionOption(func(c *connection) { c.token, c.tokenFunc = "", fetch })
}

// WithTLS encrypts the connections. A nil config trusts the system's certificate authorities.
func WithTLS(config *tls.Config) Option {
	return WithDialOptions(grpc.WithTransportCredentials(credentials.NewTLS(config)))
}

// WithDialOptions adds gRPC options, such as interceptors. They override the client's defaults.
func WithDialOptions(options ...grpc.DialOption) Option {
	return connectionOption(func(c *connection) { c.dialOptions = append(c.dialOptions, options...) })
}

// New returns a client that connects on first use. It spreads calls over all addresses of "host:port", or over a fixed
// list such as "ipv4:10.0.0.1:3478,10.0.0.2:3478". Blanks around an address are ignored.
func New(address string, options ...Option) (*Client, error) {
	address = strings.TrimSpace(address)
	if address == "" || strings.HasPrefix(address, "http://") || strings.HasPrefix(address, "https://") {
		return nil, fmt.Errorf("%w: expected the gRPC address as host:port, got %q", ErrInvalidValue, address)
	}
	target, defaults, err := dialTarget(address)
	if err != nil {
		return nil, err
	}
	c := &Client{
		&connection{address: address, dialOptions: defaults},
		settings{tenant: "t1", timeout: 5 * time.Second, depth: 100},
	}
	for _, option := range options {
		option.configure(c)
	}
	if err := validateToken(c.token); err != nil {
		return nil, err
	}
	// The first resolver of a scheme wins, so one from the caller's options overrides this one.
	dns := grpc.WithResolvers(promptDNS{resolver.Get("dns")})
	conn, err := grpc.NewClient(target, append(c.dialOptions, dns)...)
	if err != nil {
		return nil, fmt.Errorf("cannot make a client for %q: %w", address, err)
	}
	c.conn = conn
	return c, nil
}

// Using returns a client with other settings on the same connections.
func (c *Client) Using(changes ...Setting) *Client {
	other := *c
	for _, change := range changes {
		change(&other.settings)
	}
	return &other
}

// Close ends all calls and closes the connections, also for clients from [Client.Using].
func (c *Client) Close() error { return c.conn.Close() }

var isListWithoutScheme = regexp.MustCompile(`^([\w.-]+|\[[^]]+\]):\d+[\s,;]+\S+:\d+`).MatchString

// dialTarget returns gRPC's target for an address, and the default options.
func dialTarget(address string) (string, []grpc.DialOption, error) {
	reconnect := backoff.DefaultConfig
	reconnect.BaseDelay, reconnect.MaxDelay = 100*time.Millisecond, 2*time.Second
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(), // a retry policy from DNS could repeat a change
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 5 * time.Second}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:                10 * time.Second, // the least that grpc-go allows
			Timeout:             3 * time.Second,
			PermitWithoutStream: true,
		}),
	}
	if isListWithoutScheme(address) {
		return "", nil, fmt.Errorf("%w: write several addresses as ipv4:host:port,host:port, got %q", ErrInvalidValue, address)
	}
	scheme, list, _ := strings.Cut(address, ":")
	if scheme != "ipv4" && scheme != "ipv6" {
		return address, options, nil
	}
	// Unlike gRPC's C core, grpc-go has no resolver for these schemes.
	addresses, err := parseAddresses(strings.TrimLeft(list, "/"))
	if err != nil {
		return "", nil, err
	}
	fixed := manual.NewBuilderWithScheme(scheme)
	fixed.InitialState(resolver.State{Addresses: addresses})
	return scheme + ":///" + addresses[0].Addr, append(options, grpc.WithResolvers(fixed)), nil
}

// parseAddresses refuses an entry that cannot be dialed. gRPC would skip it in silence while another one answers.
func parseAddresses(list string) (addresses []resolver.Address, err error) {
	isForeign := func(r rune) bool {
		return r > unicode.MaxASCII || unicode.IsSpace(r) || strings.ContainsRune(`/;@"'`, r)
	}
	for each := range strings.SplitSeq(list, ",") {
		if each = strings.TrimSpace(each); each == "" {
			continue
		}
		_, service, _ := net.SplitHostPort(each)
		if port, _ := net.LookupPort("tcp", service); port == 0 || strings.ContainsFunc(each, isForeign) {
			return nil, fmt.Errorf("%w: expected host:port between the commas of an address list, got %q", ErrInvalidValue, each)
		}
		addresses = append(addresses, resolver.Address{Addr: each})
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("%w: the address list %q is empty", ErrInvalidValue, list)
	}
	return addresses, nil
}

// validateToken never quotes the token in its error.
func validateToken(token string) error {
	if strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }) {
		return fmt.Errorf("%w: the token has a character that is not printable ASCII, such as a line end", ErrInvalidValue)
	}
	return nil
}
