// Package client is a client of trireme.v1. It fails over between masters, applies each write once, and resumes watches.
package client

//go:generate ./generate.sh

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	// The first attempt leaves a silent master after this. Each timeout doubles it, so that slow calls end too.
	attemptLimit = 5 * time.Second
	// The longest pause between attempts: about an election.
	pauseMax = 300 * time.Millisecond
	// The shortest interval that gRPC allows. Pings find a silent master under a watch.
	pingInterval = 10 * time.Second
	// The largest message that a master sends.
	responseBytesMax = 64 << 20
)

// A master gives these before it looks up the id, so they say nothing about an earlier attempt.
var inconclusive = []codes.Code{codes.Unauthenticated, codes.PermissionDenied, codes.Unimplemented, codes.Internal}

// ErrClosed is the error of calls after Close.
var ErrClosed = errors.New("the client is closed")

// OutcomeUnknownError says that a write may have been applied. Unless RequestID is empty, send it again
// WithRequestID to learn the outcome.
type OutcomeUnknownError struct {
	RequestID string
	Err       error
}

func (e *OutcomeUnknownError) Error() string {
	return "the write may have been applied: " + e.Err.Error()
}
func (e *OutcomeUnknownError) Unwrap() error { return e.Err }

type requestIDKey struct{}

// WithRequestID gives a write this id in place of a random one.
func WithRequestID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, requestIDKey{}, id)
}

// Client speaks to one master at a time, and is safe for concurrent use. A master's refusal is a gRPC status.
type Client struct {
	config Config
	tls    *tls.Config

	mutex    sync.Mutex
	master   int
	conn     *grpc.ClientConn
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
	security := &tls.Config{}
	if len(config.CA) > 0 {
		security.RootCAs = x509.NewCertPool()
		if !security.RootCAs.AppendCertsFromPEM(config.CA) {
			return nil, errors.New("the CA has no certificate")
		}
	}
	if len(config.Certificate) > 0 {
		pair, err := tls.X509KeyPair(config.Certificate, config.Key)
		if err != nil {
			return nil, err
		}
		security.Certificates = []tls.Certificate{pair}
	}
	config.Timeout = cmp.Or(config.Timeout, time.Minute)
	return &Client{config: config, tls: security, master: rand.N(len(config.Masters))}, nil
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
func (c *Client) prepare(ctx context.Context) (context.Context, *grpc.ClientConn, error) {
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
		c.conn, err = grpc.NewClient(c.config.Masters[c.master%len(c.config.Masters)],
			grpc.WithTransportCredentials(credentials.NewTLS(c.tls)),
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingInterval, Timeout: attemptLimit}),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax)))
	}
	return ctx, c.conn, err
}

// failOver leaves a connection, unless another call has, and pauses. Other calls on it are retried.
func (c *Client) failOver(ctx context.Context, failed *grpc.ClientConn) {
	c.mutex.Lock()
	if c.conn == failed && !errors.Is(ctx.Err(), context.Canceled) {
		go failed.Close()
		c.conn = nil
		c.master++
	}
	c.mutex.Unlock()
	pause(ctx)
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
	return call[Response](ctx, c, method, request, "")
}

func write[Response any](ctx context.Context, c *Client, method string, request any) (*Response, error) {
	id, _ := ctx.Value(requestIDKey{}).(string)
	return call[Response](ctx, c, method, request, cmp.Or(id, cryptorand.Text()))
}

func call[Response any](ctx context.Context, c *Client, method string, request any, id string) (*Response, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	isWrite := id != ""
	mayBeApplied := false
	giveUp := func(err error) (*Response, error) {
		if mayBeApplied {
			err = &OutcomeUnknownError{RequestID: id, Err: err}
		}
		return nil, err
	}
	for limit := attemptLimit; ; {
		attempt, conn, err := c.prepare(ctx)
		if err != nil {
			return giveUp(err)
		}
		var trailer metadata.MD
		options := []grpc.CallOption{grpc.Trailer(&trailer)}
		if id != "" {
			attempt = metadata.AppendToOutgoingContext(attempt, "idempotency-key", id)
			// Masters of earlier releases would ignore the id, but they refuse gzip.
			options = append(options, grpc.UseCompressor(gzip.Name))
		}
		attempt, end := context.WithTimeout(attempt, limit)
		response := new(Response)
		err = conn.Invoke(attempt, "/trireme.v1."+method, request, response, options...)
		end()
		switch code := status.Code(err); {
		case err == nil:
			return response, nil
		case code == codes.Unimplemented && id != "" && ctx.Value(requestIDKey{}) == nil && !mayBeApplied:
			// The cluster has masters of an earlier release.
			id = ""
			limit = c.config.Timeout
		case isTransient(err, trailer):
			mayBeApplied = mayBeApplied || isWrite && !slices.Contains(trailer["trireme-applied"], "no")
			if code == codes.DeadlineExceeded {
				limit = min(2*limit, c.config.Timeout)
			}
			if code == codes.ResourceExhausted {
				pause(ctx)
			} else {
				c.failOver(ctx, conn)
			}
			if ctx.Err() != nil || id == "" && mayBeApplied {
				return giveUp(err)
			}
		case slices.Contains(inconclusive, code):
			return giveUp(err)
		default:
			return nil, err
		}
	}
}
