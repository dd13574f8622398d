package client

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v2"
)

const serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount"

// Config says where a cluster is, and who the client is.
type Config struct {
	// Masters are host:port, of masters or of a front door.
	Masters []string
	// CA, Certificate and Key are PEM.
	CA, Certificate, Key []byte
	// Token is a bearer token. TokenFile replaces it, and is read for each call because it is rotated.
	Token, TokenFile string
	// Timeout bounds a call with all its retries; a minute by default. Watches have none.
	Timeout time.Duration
	// ServerName is the name in the masters' certificates, if that is not their host.
	ServerName string
	// ProxyURL is an http:// proxy to connect through. Without one, HTTPS_PROXY is tried for a master that is not reached directly.
	ProxyURL string
	// Logger gets the log of failovers, outages and lost sessions; slog.Default() by default.
	Logger *slog.Logger

	// The file that each PEM text came from, to be read again. A text that the program has replaced has none.
	pemFiles pemFiles
}

// FromEnvironment reads KUBECONFIG, else the pod's ServiceAccount, else ~/.kube/config.
// TRIREME_MASTERS, addresses separated by commas, replaces the server.
func FromEnvironment() (config Config, err error) {
	if paths := os.Getenv("KUBECONFIG"); paths != "" {
		config, err = FromKubeconfig(paths)
	} else if host := os.Getenv("KUBERNETES_SERVICE_HOST"); host != "" {
		config, err = FromServiceAccount(serviceAccount, net.JoinHostPort(host, cmp.Or(os.Getenv("KUBERNETES_SERVICE_PORT"), "443")))
	} else if home, missing := os.UserHomeDir(); missing == nil {
		config, err = FromKubeconfig(filepath.Join(home, ".kube", "config"))
	} else {
		err = missing
	}
	if masters := os.Getenv("TRIREME_MASTERS"); masters != "" {
		config.Masters = strings.Split(masters, ",")
	}
	return config, err
}

// FromServiceAccount reads a directory with ca.crt and token.
func FromServiceAccount(directory, master string) (Config, error) {
	files := pemFiles{}
	ca, err := files.read(filepath.Join(directory, "ca.crt"))
	return Config{Masters: []string{master}, CA: ca, TokenFile: filepath.Join(directory, "token"), pemFiles: files}, err
}

type fields map[string]any

func (f fields) text(name string) string {
	text, _ := f[name].(string)
	return text
}

type section struct {
	Name                   string
	Context, Cluster, User fields
}

func find(sections []section, name string) section {
	for _, each := range sections {
		if each.Name == name {
			return each
		}
	}
	return section{}
}

// resolve makes relative paths start at the directory of their kubeconfig.
func (f fields) resolve(kubeconfig string) {
	for _, name := range []string{"certificate-authority", "client-certificate", "client-key", "tokenFile"} {
		if path := f.text(name); path != "" && !filepath.IsAbs(path) {
			f[name] = filepath.Join(filepath.Dir(kubeconfig), path)
		}
	}
}

type kubeconfig struct {
	Current                   string `yaml:"current-context"`
	Contexts, Clusters, Users []section
}

// readKubeconfigs merges a list of files. The first that has an entry wins. Missing files are skipped, unless all are.
func readKubeconfigs(list string) (merged kubeconfig, err error) {
	isMissing := func(path string) bool {
		_, err := os.Stat(path)
		return err != nil
	}
	paths := slices.DeleteFunc(filepath.SplitList(list), isMissing)
	if len(paths) == 0 || !isMissing(list) {
		paths = []string{list}
	}

	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return merged, err
		}
		var file kubeconfig
		if err := yaml.Unmarshal(text, &file); err != nil {
			return merged, fmt.Errorf("%s: %w", path, err)
		}
		for _, each := range slices.Concat(file.Clusters, file.Users) {
			each.Cluster.resolve(path)
			each.User.resolve(path)
		}
		merged.Current = cmp.Or(merged.Current, file.Current)
		merged.Contexts = append(merged.Contexts, file.Contexts...)
		merged.Clusters = append(merged.Clusters, file.Clusters...)
		merged.Users = append(merged.Users, file.Users...)
	}
	return merged, nil
}

// FromKubeconfig reads the current context, whose user has a certificate or a token. The path may list several files,
// as KUBECONFIG does.
func FromKubeconfig(path string) (Config, error) {
	file, err := readKubeconfigs(path)
	if err != nil {
		return Config{}, err
	}
	context := find(file.Contexts, file.Current).Context
	cluster := find(file.Clusters, context.text("cluster")).Cluster
	user := find(file.Users, context.text("user")).User
	master, isSecure := strings.CutPrefix(cluster.text("server"), "https://")
	if !isSecure || user == nil {
		return Config{}, fmt.Errorf("%s: context %q needs a user, and a server that begins with https://", path, file.Current)
	}
	// To ignore one of these would connect as somebody else.
	for _, name := range []string{"exec", "auth-provider", "as", "username"} {
		if user[name] != nil {
			return Config{}, fmt.Errorf("%s: %s is not supported; use a certificate or a token", path, name)
		}
	}
	var failures []error
	files := pemFiles{}
	pem := func(from fields, name string) []byte {
		data, err := base64.StdEncoding.DecodeString(from.text(name + "-data"))
		if err == nil && len(data) == 0 && from.text(name) != "" {
			data, err = files.read(from.text(name))
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %s: %w", path, name, err))
		}
		return data
	}
	config := Config{
		Masters:     []string{strings.TrimSuffix(master, "/")},
		CA:          pem(cluster, "certificate-authority"),
		Certificate: pem(user, "client-certificate"),
		Key:         pem(user, "client-key"),
		Token:       user.text("token"),
		TokenFile:   user.text("tokenFile"),
		ServerName:  cluster.text("tls-server-name"),
		ProxyURL:    cluster.text("proxy-url"),
		pemFiles:    files,
	}
	if cluster["insecure-skip-tls-verify"] == true && len(config.CA) == 0 {
		return Config{}, fmt.Errorf("%s: insecure-skip-tls-verify is not supported; use certificate-authority and tls-server-name", path)
	}
	return config, errors.Join(failures...)
}
