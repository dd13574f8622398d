// Package client is a client of trireme.v1. It fails over between masters, applies each write once, resumes watches,
// and holds locks. A call takes its timeout and its request id from its context, and a watch ends with its context.
package client

//go:generate ./generate.sh

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

const (
	// The first attempt leaves a silent master after this. It doubles when all masters were silent, so that slow calls end too.
	attemptLimit = 5 * time.Second
	// The same for leases, which may last only 2 s, and for callers whose deadlines are shorter than an attempt.
	silenceLimit = time.Second
	// A call for a lease has time for this many attempts: two silent masters of five, an election, and a success.
	leaseAttempts = 4
	// The longest pause between attempts: about an election.
	pauseMax = 300 * time.Millisecond
	// The shortest interval that gRPC allows. Pings find a silent master under a watch.
	pingInterval = 10 * time.Second
	// The largest message that a master sends.
	responseBytesMax = 64 << 20
)

// A master gives these before it looks up the id, so they say nothing about an earlier attempt.
var inconclusive = []codes.Code{codes.Unauthenticated, codes.PermissionDenied, codes.Unimplemented, codes.Internal}

var leaseCalls = []string{"Store/GrantLease", "Store/RenewLease", "Store/RevokeLease"}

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

	mutex    sync.Mutex
	master   int
	conn     *connection
	isClosed bool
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
	return &Client{config: config, certificates: certificates, proxy: proxy, master: rand.N(len(config.Masters))}, nil
}

// Close ends all calls and watches.
func (c *Client) Close() error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.isClosed = true
	if c.conn == nil {
		return nil
	}
	return c.conn.Close()
}

// prepare returns the connection in use, and the context with the bearer token.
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
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.isClosed {
		return nil, nil, ErrClosed
	}
	var err error
	if c.conn == nil {
		c.conn, err = c.connect(c.config.Masters[c.master%len(c.config.Masters)])
	}
	return ctx, c.conn, err
}

// failOver leaves a connection, unless another call has. Other calls on it are retried.
func (c *Client) failOver(failed *connection) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.conn == failed {
		go failed.Close()
		c.conn = nil
		c.master++
	}
}

// renewIdentity leaves a connection whose certificate may have expired, so that the files are read again. It reports whether it did.
func (c *Client) renewIdentity(conn *connection, err error) bool {
	mayBeRenewed := status.Code(err) == codes.Unauthenticated && c.config.pemFiles[string(c.config.Certificate)] != ""
	if mayBeRenewed {
		c.failOver(conn)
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

func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(rand.N(pauseMax)):
	}
}

func isTransient(err error, trailer metadata.MD) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Unknown, codes.Canceled:
		return true
	case codes.Internal:
		// Without a reason it is a broken stream, not the API's answer.
		return trailer["trireme-reason"] == nil
	}
	return slices.Contains(trailer["trireme-reason"], "TooManyRequests")
}

func read[Response any](ctx context.Context, c *Client, method string, request any) (*Response, error) {
	return call[Response](ctx, c, &invocation{method: method, request: request})
}

func write[Response any](ctx context.Context, c *Client, method string, request any) (*Response, error) {
	id, _ := ctx.Value(requestIDKey{}).(string)
	if strings.ContainsFunc(id, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, status.Error(codes.InvalidArgument, "a request id must be printable ASCII")
	}
	return call[Response](ctx, c, &invocation{
		method: method, request: request, id: cmp.Or(id, randomID()), mayBeResend: id != "",
	})
}

// invocation is a call, and how far its attempts got.
type invocation struct {
	method  string
	request any
	// The request id of a write; empty for a read.
	id string

	wasSent      bool
	mayBeApplied bool
	// An earlier call may have had the id, and no master has decided on this one.
	mayBeResend bool
}

func call[Response any](ctx context.Context, c *Client, in *invocation) (*Response, error) {
	if hasEnded(ctx) {
		if in.mayBeResend {
			return nil, &OutcomeUnknownError{RequestID: in.id, Err: contextError(ctx, nil)}
		}
		return nil, contextError(ctx, nil)
	}
	response := new(Response)
	switch err := c.invoke(ctx, in, response); {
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

// invoke makes attempts for as long as that is safe and there is time.
func (c *Client) invoke(ctx context.Context, in *invocation, response any) error {
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	limit := attemptLimit
	if slices.Contains(leaseCalls, in.method) {
		deadline, _ := ctx.Deadline()
		// A deadline too short for any round trip says nothing about the master.
		limit = max(pauseMax, min(silenceLimit, time.Until(deadline)/leaseAttempts))
	}
	trust := trustCheck{masters: len(c.config.Masters)}
	hasJustRenewed := false

	for timeouts := 0; ; {
		attempt, conn, err := c.prepare(ctx)
		if err != nil {
			return err
		}
		var trailer metadata.MD
		// gRPC names the peer only if it has opened a stream to it.
		var master peer.Peer
		if in.id != "" {
			attempt = metadata.AppendToOutgoingContext(attempt, "idempotency-key", in.id)
		}
		begun := time.Now()
		attempt, end := context.WithTimeout(attempt, limit)
		err = conn.Invoke(attempt, "/trireme.v1."+in.method, in.request, response, grpc.Trailer(&trailer), grpc.Peer(&master))
		end()

		code := status.Code(err)
		wasSent := master.Addr != nil
		in.wasSent = in.wasSent || wasSent
		if hasJustRenewed = !hasJustRenewed && c.renewIdentity(conn, err); hasJustRenewed {
			continue
		}
		if !isTransient(err, trailer) {
			conn.silentSince.Store(nil)
			in.mayBeResend = false
			in.mayBeApplied = in.mayBeApplied && slices.Contains(inconclusive, code)
			return err
		}
		in.mayBeApplied = in.mayBeApplied || in.id != "" && wasSent && !slices.Contains(trailer["trireme-applied"], "no")

		switch {
		case hasEnded(ctx):
			// A caller's deadline counts against a master only if that answers no other call either.
			if ctx.Err() == context.DeadlineExceeded && conn.noteSilence(begun) >= silenceLimit {
				c.failOver(conn)
			}
		case code == codes.DeadlineExceeded && time.Since(begun) >= limit/2:
			// This attempt has waited, so the next needs no pause.
			c.failOver(conn)
			if timeouts++; timeouts%len(c.config.Masters) == 0 {
				limit = min(2*limit, c.config.Timeout)
			}
		case code == codes.ResourceExhausted:
			pause(ctx)
		default:
			c.failOver(conn)
			pause(ctx)
		}

		if err := trust.record(conn, wasSent); err != nil {
			return err
		}
		if hasEnded(ctx) {
			return contextError(ctx, err)
		}
	}
}
