package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
)

// pemFiles maps PEM texts to the files that they came from.
type pemFiles map[string]string

func (f pemFiles) read(path string) ([]byte, error) {
	pem, err := os.ReadFile(path)
	if len(pem) > 0 && err == nil {
		f[string(pem)], err = filepath.Abs(path)
	}
	return pem, err
}

// certificates is the source of each connection's TLS configuration. It reads files again, because they are renewed.
type certificates struct {
	initial    Config
	lastUsable atomic.Pointer[tls.Config]
}

func newCertificates(config Config) (*certificates, error) {
	security, err := tlsConfig(config)
	c := &certificates{initial: config}
	c.lastUsable.Store(security)
	return c, err
}

// current keeps the previous certificates in the middle of a renewal, when a file may be missing, or not match the other.
func (c *certificates) current() *tls.Config {
	config := c.initial
	for _, pem := range []*[]byte{&config.CA, &config.Certificate, &config.Key} {
		if path := config.pemFiles[string(*pem)]; path != "" {
			var err error
			if *pem, err = os.ReadFile(path); err != nil || len(*pem) == 0 {
				return c.lastUsable.Load()
			}
		}
	}
	if security, err := tlsConfig(config); err == nil {
		c.lastUsable.Store(security)
	}
	return c.lastUsable.Load()
}

func tlsConfig(config Config) (*tls.Config, error) {
	security := &tls.Config{ServerName: config.ServerName}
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
	return security, nil
}
