package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
)

// connection is a connection to one master, which all calls share.
type connection struct {
	*grpc.ClientConn
	// Why the last handshake rejected the master's certificate.
	rejection atomic.Pointer[tls.CertificateVerificationError]
	// The start of the first attempt that timed out since the last response.
	silentSince atomic.Pointer[time.Time]
}

func (c *Client) connect(master string) (*connection, error) {
	conn := new(connection)
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(handshaker{credentials.NewTLS(c.certificates.lastUsable.Load()), c.certificates, conn}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingInterval, Timeout: attemptLimit}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax)),
	}
	if dial := c.proxyDialer(master); dial != nil {
		// The dialer or the proxy resolves the name.
		master = "passthrough:///" + master
		options = append(options, grpc.WithContextDialer(dial))
	}
	var err error
	if conn.ClientConn, err = grpc.NewClient(master, options...); err != nil {
		return nil, err
	}
	return conn, nil
}

// noteSilence records an attempt that its caller's deadline ended, and returns for how long no call was answered.
func (conn *connection) noteSilence(begun time.Time) time.Duration {
	if since := conn.silentSince.Load(); since != nil {
		return time.Since(*since)
	}
	conn.silentSince.Store(&begun)
	return time.Since(begun)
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
