package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
)

// connection is a connection to one master, which all calls share.
type connection struct {
	*grpc.ClientConn
	// Why the last handshake rejected the master's certificate.
	rejection atomic.Pointer[tls.CertificateVerificationError]
	master    string
	// Why gRPC refuses the master's address. There is no ClientConn then.
	invalid error
	// Whether the master is of a release that refuses repetitions which are not safe.
	checksRepetitions atomic.Bool

	// The failover's mutex guards the rest.
	liveness
	// The master's place in the list. It only counts up, and is wrapped around.
	number int
	// The calls and streams on it, and the failover while it is in use or a candidate. It closes with the last.
	users int
	// The number of the latest probe. An earlier one ends with its next sign.
	latestProbe int
}

func (c *Client) connect(master string) *connection {
	conn := &connection{master: master}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(handshaker{credentials.NewTLS(c.certificates.lastUsable.Load()), c.certificates, conn}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingInterval, Timeout: pingLimit}),
		grpc.WithInitialWindowSize(windowBytes),
		grpc.WithInitialConnWindowSize(windowBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax)),
	}
	if dial := c.proxyDialer(master); dial != nil {
		// The dialer or the proxy resolves the name.
		master = "passthrough:///" + master
		options = append(options, grpc.WithContextDialer(dial))
	}
	conn.ClientConn, conn.invalid = grpc.NewClient(master, options...)
	return conn
}

func (conn *connection) close() {
	if conn.invalid == nil {
		_ = conn.Close()
	}
}

// handshaker uses the current certificates. It keeps a certificate's error, of which gRPC passes on only the text.
type handshaker struct {
	credentials.TransportCredentials
	certificates *certificates
	conn         *connection
}

func (r handshaker) ClientHandshake(ctx context.Context, name string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secured, info, err := credentials.NewTLS(r.certificates.current()).ClientHandshake(ctx, name, raw)
	var rejection *tls.CertificateVerificationError
	errors.As(err, &rejection)
	r.conn.rejection.Store(rejection)
	return secured, info, err
}

func (r handshaker) Clone() credentials.TransportCredentials {
	return handshaker{r.TransportCredentials.Clone(), r.certificates, r.conn}
}

// trustCheck counts the certificates that a call has rejected since it last reached a master.
type trustCheck struct{ masters, rejected int }

// record fails once each master had its turn: one bad certificate fails no call.
func (t *trustCheck) record(conn *connection, wasSent bool) error {
	if wasSent {
		t.rejected = 0
	} else if rejection := conn.rejection.Load(); rejection != nil {
		if t.rejected++; t.rejected >= t.masters {
			return fmt.Errorf("%w: %w", ErrUntrustedServer, rejection)
		}
	}
	return nil
}
