package client

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	// How long the direct route is tried alone: the delay that RFC 8305 recommends.
	headStart = 250 * time.Millisecond
	// For a proxy's four round trips. A proxy that hangs delays the failover from a dead master by this much.
	probeLimit = 3 * time.Second
)

type dialer func(ctx context.Context, master string) (net.Conn, error)

// proxyDialer returns nil for a master without a proxy, and for a target with a scheme, which is left to gRPC.
func (c *Client) proxyDialer(master string) dialer {
	if c.proxy != nil {
		return through(c.proxy)
	}
	proxy, _ := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: master}})
	if proxy == nil || strings.Contains(master, "/") {
		return nil
	}
	return func(ctx context.Context, master string) (net.Conn, error) {
		return c.chooseRoute(ctx, master, through(proxy))(ctx, master)
	}
}

// chooseRoute returns the route on which the master answers first, or else the direct one. That has a head start,
// because a proxy that is set for the internet seldom leads to a private cluster.
func (c *Client) chooseRoute(ctx context.Context, master string, proxied dialer) dialer {
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	answered := make(chan dialer, 2)
	probe := func(route dialer) {
		if !c.reaches(ctx, route, master) {
			route = nil
		}
		answered <- route
	}

	go probe(direct)
	delayed := time.AfterFunc(headStart, func() { probe(proxied) })
	defer delayed.Stop()
	for range cap(answered) {
		if route := <-answered; route != nil {
			return route
		}
		if delayed.Stop() {
			go probe(proxied)
		}
	}
	return direct
}

// reaches makes a TLS handshake, because a firewall or a proxy may accept a connection in the master's place.
func (c *Client) reaches(ctx context.Context, route dialer, master string) bool {
	conn, err := route(ctx, master)
	if err != nil {
		return false
	}
	defer conn.Close()
	security := c.certificates.current().Clone()
	security.ServerName = cmp.Or(security.ServerName, (&url.URL{Host: master}).Hostname())
	return tls.Client(conn, security).HandshakeContext(ctx) == nil
}

func withPort(master string) string {
	if _, _, err := net.SplitHostPort(master); err != nil {
		return master + ":443"
	}
	return master
}

func direct(ctx context.Context, master string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", withPort(master))
}

// through opens tunnels with HTTP's CONNECT.
func through(proxy *url.URL) dialer {
	return func(ctx context.Context, master string) (net.Conn, error) {
		conn, err := direct(ctx, net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), "80")))
		if err != nil {
			return nil, err
		}
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		if err := requestTunnel(conn, withPort(master), proxy.User); err != nil {
			conn.Close()
			return nil, fmt.Errorf("proxy %s: %w", proxy.Host, err)
		}
		return conn, nil
	}
}

func requestTunnel(conn net.Conn, master string, user *url.Userinfo) error {
	request := &http.Request{Method: http.MethodConnect, URL: &url.URL{Host: master}, Header: http.Header{}}
	if user != nil {
		password, _ := user.Password()
		request.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := request.Write(conn); err != nil {
		return err
	}

	// In TLS the client speaks first, so the buffer takes nothing from the tunnel.
	response, err := http.ReadResponse(bufio.NewReader(conn), request)
	if err == nil && response.StatusCode != http.StatusOK {
		return fmt.Errorf("CONNECT was refused with %s", response.Status)
	}
	return err
}
