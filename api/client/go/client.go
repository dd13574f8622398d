// Package client is a client of trireme.v1. It fails over between masters, applies each write once, resumes watches,
// keeps mirrors, and holds locks. A call takes its timeout and its request id from its context, and a watch ends with its context.
package client

//go:generate ./generate.sh

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// The longest pause between attempts: about an election.
	pauseMax = 300 * time.Millisecond
	// The shortest interval that gRPC allows. Pings close a silent connection that no sign of life is asked on.
	pingInterval = 10 * time.Second
	pingLimit    = 5 * time.Second
	// A fixed window of HTTP/2, enough for 20 MB/s at 200 ms. To adapt one, gRPC would answer each sign of life with a ping.
	windowBytes = 4 << 20
	// The largest message that a master sends.
	responseBytesMax = 64 << 20
)

type requestIDKey struct{}

// WithRequestID gives a write this id in place of a random one. An id is printable ASCII. An earlier call may have had
// it, so a write that gets no master's decision has an unknown outcome, even if this call sent nothing.
func WithRequestID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, requestIDKey{}, id)
}

func randomID() string {
	var id [16]byte
	if _, err := cryptorand.Read(id[:]); err != nil {
		panic(err)
	}
	return hex.EncodeToString(id[:])
}

// Client speaks to one master at a time, and is safe for concurrent use. A master's refusal is a gRPC status.
type Client struct {
	config       Config
	certificates *certificates
	proxy        *url.URL
	failover     *failover
}

// Connect is New with the configuration of FromEnvironment.
func Connect() (*Client, error) {
	config, err := FromEnvironment()
	if err != nil {
		return nil, err
	}
	return New(config)
}

// New returns a client, which connects when it is first used.
func New(config Config) (*Client, error) {
	if len(config.Masters) == 0 {
		return nil, errors.New("masters must not be empty")
	}
	certificates, err := newCertificates(config)
	if err != nil {
		return nil, err
	}
	var proxy *url.URL
	if config.ProxyURL != "" {
		if proxy, err = url.Parse(config.ProxyURL); err != nil || proxy.Scheme != "http" {
			return nil, errors.New("proxy-url must be a URL that begins with http://")
		}
	}
	config.Timeout = cmp.Or(config.Timeout, time.Minute)
	config.Logger = cmp.Or(config.Logger, slog.Default())
	c := &Client{config: config, certificates: certificates, proxy: proxy}
	c.failover = newFailover(config.Masters, c.connect, config.Logger)
	return c, nil
}

// Close ends all calls and watches.
func (c *Client) Close() error {
	c.failover.close()
	return nil
}

// HasMaster is false once calls or watches have found no master with a leader for 2 s, and until one serves again.
// A client that is not used does not find out.
func (c *Client) HasMaster() bool {
	c.failover.mutex.Lock()
	defer c.failover.mutex.Unlock()
	return c.failover.hasMaster
}

// WaitForOutage waits until HasMaster is false. It checks the master meanwhile.
func (c *Client) WaitForOutage(ctx context.Context) error {
	return c.failover.waitUntilHasMaster(ctx, false)
}

// WaitForMaster waits until HasMaster is true. It searches for a master meanwhile.
func (c *Client) WaitForMaster(ctx context.Context) error {
	return c.failover.waitUntilHasMaster(ctx, true)
}

// prepare returns the connection in use, which the caller releases, and the context with the bearer token.
func (c *Client) prepare(ctx context.Context) (context.Context, *connection, error) {
	token := c.config.Token
	if c.config.TokenFile != "" {
		text, err := os.ReadFile(c.config.TokenFile)
		if err != nil {
			return nil, nil, err
		}
		token = strings.TrimSpace(string(text))
	}
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
	}
	conn, err := c.failover.use()
	return ctx, conn, err
}

// leaveMaster moves to the next master.
func (c *Client) leaveMaster(reason error) {
	if conn, err := c.failover.use(); err == nil {
		c.failover.failOver(conn, reason)
		c.failover.release(conn)
	}
}

// renewIdentity leaves a connection whose certificate may have expired, so that the files are read again. It reports whether it did.
func (c *Client) renewIdentity(conn *connection, err error) bool {
	mayBeRenewed := status.Code(err) == codes.Unauthenticated && c.config.pemFiles[string(c.config.Certificate)] != ""
	if mayBeRenewed {
		c.failover.failOver(conn, err)
	}
	return mayBeRenewed
}

// hasEnded reports whether a context has ended. gRPC can notice a deadline before the context's timer fires.
func hasEnded(ctx context.Context) bool {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= 0 {
		<-ctx.Done()
	}
	return ctx.Err() != nil
}

func pauseLength() time.Duration { return rand.N(pauseMax) }

func pause(ctx context.Context) { sleep(ctx, pauseLength()) }

func sleep(ctx context.Context, length time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(length):
	}
}

func isTransient(err error, trailer metadata.MD) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Unknown, codes.Canceled:
		return true
	case codes.Internal:
		// Without a reason it is a broken stream, not the API's answer.
		return trailer["trireme-reason"] == nil
	case codes.ResourceExhausted:
		// Without any metadata it is a stream that HTTP/2 has reset.
		return len(trailer) == 0 || isThrottled(trailer)
	}
	return false
}

// isThrottled reports whether a master asks the client to slow down. A full store is a refusal instead.
func isThrottled(trailer metadata.MD) bool {
	return slices.Contains(trailer["trireme-reason"], "TooManyRequests")
}

func read[Response any](ctx context.Context, c *Client, method string, request proto.Message) (*Response, error) {
	return call[Response](ctx, c, &invocation{method: method, request: request})
}

func write[Response any](ctx context.Context, c *Client, method string, request proto.Message) (*Response, error) {
	in, err := newWrite(ctx, method, request)
	if err != nil {
		return nil, err
	}
	return call[Response](ctx, c, in)
}

func newWrite(ctx context.Context, method string, request proto.Message) (*invocation, error) {
	id, _ := ctx.Value(requestIDKey{}).(string)
	if strings.ContainsFunc(id, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, status.Error(codes.InvalidArgument, "a request id must be printable ASCII")
	}
	return &invocation{method: method, request: request, id: cmp.Or(id, randomID()), mayBeResend: id != ""}, nil
}

func call[Response any](ctx context.Context, c *Client, in *invocation) (*Response, error) {
	in.newResponse = func() any { return new(Response) }
	response, err := c.invoke(ctx, in)
	if err != nil {
		return nil, err
	}
	return response.(*Response), nil
}

func (c *Client) invoke(ctx context.Context, in *invocation) (any, error) {
	if hasEnded(ctx) {
		if in.mayBeResend {
			return nil, &OutcomeUnknownError{RequestID: in.id, Err: contextError(ctx, nil)}
		}
		return nil, contextError(ctx, nil)
	}
	in.client = c
	switch response, err := in.run(ctx); {
	case err == nil:
		return response, nil
	case in.mayBeApplied || in.mayBeResend:
		return nil, &OutcomeUnknownError{RequestID: in.id, Err: err}
	case in.wasSent || err == ErrClosed || errors.Is(err, context.Canceled):
		return nil, err
	default:
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
}
