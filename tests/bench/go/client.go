package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"
)

const (
	pods        = "/api/v1/namespaces/default/pods"
	configMaps  = "/api/v1/namespaces/default/configmaps"
	definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
)

// pod is a pod on a node, or without one a pod that no scheduler binds. A hundredth of all numbers share the label app.
func pod(name, node string, number int) string {
	return fmt.Sprintf(`{"apiVersion":"v1","kind":"Pod","metadata":{"name":%q,"labels":{"app":"a%d","turn":"turn%08d"}},
		"spec":{"nodeName":%q,"schedulerName":"nobody",
		"containers":[{"name":"main","image":"registry.example/app:1.2.3","ports":[{"containerPort":8080,"name":"http"}],
		"env":[{"name":"A","value":"1"},{"name":"B","value":"2"}],"readinessProbe":{"httpGet":{"path":"/ready","port":8080}},
		"resources":{"requests":{"cpu":"100m","memory":"64Mi"},"limits":{"memory":"128Mi"}}}]}}`, name, number%100, number, node)
}

// A client is an HTTP/2 connection of Go's net/http to one server. It never repeats a request.
type client struct {
	url       string
	transport *http.Transport
	token     string
	// JSON by default, and a merge patch for PATCH.
	contentType, accept string
}

// As long as kube-apiserver's own limit.
const requestTimeout = time.Minute

// tlsConfig takes the path of a certificate and its key, without .crt and .key.
func tlsConfig(identity string) *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(identity+".crt", identity+".key"))}}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile("tls0/ca.crt")))
	return config
}

func newClient(address, identity string) *client {
	transport := &http.Transport{TLSClientConfig: tlsConfig(identity), ForceAttemptHTTP2: true, MaxConnsPerHost: 1, DisableCompression: true}
	return &client{url: "https://" + address, transport: transport}
}

func adminClient(address string) *client { return newClient(address, "admin/admin") }

func tokenClient(address, token string) *client {
	c := adminClient(address)
	c.transport.TLSClientConfig.Certificates = nil
	c.token = token
	return c
}

// as returns a client on the same connection that sends and accepts these media types.
func (c client) as(contentType, accept string) *client {
	c.contentType = contentType
	c.accept = accept
	return &c
}

func (c *client) close() { c.transport.CloseIdleConnections() }

// open returns the body of a successful response.
func (c *client) open(ctx context.Context, method, path, body string) (io.ReadCloser, error) {
	request := must(http.NewRequestWithContext(ctx, method, c.url+path, strings.NewReader(body)))
	contentType := "application/json"
	if method == http.MethodPatch {
		contentType = "application/merge-patch+json"
	}
	request.Header.Set("Content-Type", cmp.Or(c.contentType, contentType))
	if c.accept != "" {
		request.Header.Set("Accept", c.accept)
	}
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		defer response.Body.Close()
		message, _ := io.ReadAll(response.Body)
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, response.Status, message)
	}
	return response.Body, nil
}

func (c *client) copyTo(output io.Writer, method, path, body string) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	response, err := c.open(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer response.Close()
	_, err = io.Copy(output, response)
	return err
}

func (c *client) send(method, path, body string) error {
	return c.copyTo(io.Discard, method, path, body)
}

func (c *client) fetch(method, path, body string) (string, error) {
	var text strings.Builder
	err := c.copyTo(&text, method, path, body)
	return text.String(), err
}

func (c *client) read(path string) string { return must(c.fetch(http.MethodGet, path, "")) }

// revision is the resource version of a collection.
func (c *client) revision(path string) string {
	return stringField(c.read(path+"?limit=1"), "resourceVersion")
}

// stringField returns the first field of this name in compact JSON, or "". Decoding a whole list would take the servers' cores.
func stringField(json, name string) string {
	_, rest, _ := strings.Cut(json, `"`+name+`":"`)
	value, _, _ := strings.Cut(rest, `"`)
	return value
}

// addEditor gives roles in a namespace to its default ServiceAccount, and returns its token. Flow control does not exempt it.
func (c *client) addEditor(namespace string, roles ...string) (token string) {
	account := "/api/v1/namespaces/" + namespace + "/serviceaccounts/default"
	c.awaitPath(account)
	for _, role := range roles {
		c.create("/apis/rbac.authorization.k8s.io/v1/namespaces/"+namespace+"/rolebindings", `{"metadata":{"name":%q},
			"roleRef":{"kind":"ClusterRole","name":%[1]q},"subjects":[{"kind":"ServiceAccount","name":"default"}]}`, role)
	}
	return stringField(must(c.fetch(http.MethodPost, account+"/token", "{}")), "token")
}

func (c *client) create(path, format string, arguments ...any) {
	check(c.send(http.MethodPost, path, fmt.Sprintf(format, arguments...)))
}

func (c *client) awaitPath(path string) {
	await(path, func() error { return c.send(http.MethodGet, path, "") })
}

// watch opens a watch, and discards its events until the context or the server ends it.
func (c *client) watch(ctx context.Context, path string) error {
	events, err := c.open(ctx, http.MethodGet, path, "")
	if err == nil {
		go func() {
			defer events.Close()
			_, _ = io.Copy(io.Discard, events)
		}()
	}
	return err
}
