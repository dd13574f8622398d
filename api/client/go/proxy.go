package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/url"
)

// dialThroughProxy opens a tunnel with HTTP's CONNECT. gRPC itself takes a proxy only from the environment.
func (c *Client) dialThroughProxy(ctx context.Context, master string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(c.proxy.Hostname(), cmp.Or(c.proxy.Port(), "80")))
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := requestTunnel(conn, master, c.proxy.User); err != nil {
		conn.Close()
		return nil, fmt.Errorf("proxy %s: %w", c.proxy.Host, err)
	}
	return conn, nil
}

func requestTunnel(conn net.Conn, master string, user *url.Userinfo) error {
	if _, _, err := net.SplitHostPort(master); err != nil {
		master += ":443"
	}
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
