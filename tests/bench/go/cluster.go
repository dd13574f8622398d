package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A cluster is the servers of one measurement. Its files are in the current directory, which only its neighbor shares.
type cluster struct {
	members []*process // Trireme's masters, or etcd's members
	others  []*process
	apis    int // number of API servers
	// The number of the first member. A member's number names its ports and directories.
	first int
	// Trireme's.
	binary string
	// If it is not 0, members reach each other through relays that add it.
	roundTrip time.Duration
	relays    []net.Listener
}

// A cluster and its neighbor then have numbers of one digit, which end the ports.
const membersMax = 5

// Two connections, as from two clients.
const connectionsPerMember = 2

// Columns of the tables.
const (
	ours       = "Trireme"
	kubernetes = "Kubernetes"
	etcd       = "etcd"
)

var trireme = must(filepath.Abs(os.Getenv("TRIREME_BIN")))
var peerDirectory = must(filepath.Abs(os.Getenv("TRIREME_PEERS")))

// peer finds a program in TRIREME_PEERS, or else on the PATH.
func peer(name string) string {
	path := filepath.Join(peerDirectory, name)
	if _, err := os.Stat(path); err != nil {
		return name
	}
	return path
}

// systems lists Trireme and, unless it runs alone, the system that it is compared with.
func systems(other string) []string {
	if *alone {
		return []string{ours}
	}
	return []string{ours, other}
}

func apiAddress(member int) string   { return fmt.Sprintf("127.0.0.1:%d", 6440+member) }
func storeAddress(member int) string { return fmt.Sprintf("127.0.0.1:%d", 2370+member) }
func peerAddress(member int) string  { return fmt.Sprintf("127.0.0.1:%d", 2380+member) }

// advertise returns the address at which its peers reach a member.
func (c *cluster) advertise(member int) string {
	if c.roundTrip == 0 {
		return peerAddress(member)
	}
	listener := relay(peerAddress(member), c.roundTrip/2)
	c.relays = append(c.relays, listener)
	return listener.Addr().String()
}

// numbered formats each number below count.
func numbered(count int, format string) (texts []string) {
	for number := range count {
		texts = append(texts, fmt.Sprintf(format, number))
	}
	return texts
}

// newCluster issues the certificates, which Kubernetes and etcd use too, and starts nothing.
func newCluster(nodes int) *cluster {
	check(os.Chdir(must(os.MkdirTemp(os.Getenv(workVariable), ""))))
	issue := []string{"certs", "issue", "--authority=authority", "--admin=admin", "--san=127.0.0.1", "--server=https://" + apiAddress(0)}
	run(trireme, slices.Concat(issue, numbered(2*membersMax, "--master=m%d=tls%[1]d"), numbered(nodes, "--node=n%d=nodes"))...)
	return &cluster{binary: trireme}
}

// neighbor returns a second cluster that can run at the same time. Stop it before this one is destroyed.
func (c *cluster) neighbor() *cluster {
	return &cluster{first: membersMax, binary: c.binary, roundTrip: c.roundTrip}
}

func (c *cluster) processes() []*process { return slices.Concat(c.others, c.members) }

func (c *cluster) stop() {
	for _, p := range c.processes() {
		p.kill()
	}
	for _, listener := range c.relays {
		check(listener.Close())
	}
}

func (c *cluster) destroy() {
	c.stop()
	check(os.RemoveAll(must(os.Getwd())))
}

// withMember replaces {} in flags with a member's number.
func withMember(member int, flags ...[]string) []string {
	all := slices.Concat(flags...)
	for index := range all {
		all[index] = strings.ReplaceAll(all[index], "{}", fmt.Sprint(member))
	}
	return all
}

func (c *cluster) startTrireme(count int, flags ...string) {
	shared := []string{"server", "--cluster-id=bench", "--name=m{}", "--data-dir=data{}", "--tls-dir=tls{}"}
	for m := c.first; m < c.first+count; m++ {
		shared = append(shared, fmt.Sprintf("--member=%d=m%d,%s,%s", m+1, m, c.advertise(m), apiAddress(m)))
	}
	for m := c.first; m < c.first+count; m++ {
		own := []string{"--api-listen=" + apiAddress(m), "--peer-listen=" + peerAddress(m), "--etcd-listen=https://" + storeAddress(m)}
		c.members = append(c.members, spawn(c.binary, withMember(m, shared, own, flags)...))
	}
	c.awaitAPIs(count)
}

func (c *cluster) awaitAPIs(count int) {
	c.apis = count
	for m := range count {
		admin := adminClient(apiAddress(c.first + m))
		admin.awaitPath("/readyz")
		admin.close()
	}
}

// startEtcd starts members with TLS between them and to clients.
func (c *cluster) startEtcd(count int) {
	var initial []string
	advertised := map[int]string{}
	for m := c.first; m < c.first+count; m++ {
		advertised[m] = c.advertise(m)
		initial = append(initial, fmt.Sprintf("m%d=https://%s", m, advertised[m]))
	}
	for m := c.first; m < c.first+count; m++ {
		c.members = append(c.members, spawn(peer("etcd"), withMember(m, []string{
			"--name=m{}", "--data-dir=data{}", "--log-level=error", "--initial-cluster=" + strings.Join(initial, ","), "--peer-auto-tls",
			"--listen-peer-urls=https://" + peerAddress(m), "--initial-advertise-peer-urls=https://" + advertised[m],
			"--listen-client-urls=https://" + storeAddress(m), "--advertise-client-urls=https://" + storeAddress(m),
			// With HTTP on a port of its own, etcd uses its faster gRPC server.
			"--listen-client-http-urls=http://127.0.0.1:239{}",
			"--cert-file=tls{}/apiserver.crt", "--key-file=tls{}/apiserver.key", "--trusted-ca-file=tls{}/ca.crt",
		})...))
	}
	c.leader()
}

// startKubernetes starts etcd and so many kube-apiservers, each of which uses one member, as with kubeadm.
func (c *cluster) startKubernetes(count int, flags ...string) {
	c.startEtcd(3)
	leader := c.leader()
	run("openssl", "genrsa", "-out", "sa.key", "2048")
	for m := range count {
		c.others = append(c.others, spawn(peer("kube-apiserver"), withMember(c.first+m, flags, []string{
			"--etcd-servers=https://" + storeAddress(c.first+(leader+m)%3),
			"--etcd-cafile=tls{}/ca.crt", "--etcd-certfile=admin/admin.crt", "--etcd-keyfile=admin/admin.key",
			"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port=644{}", "--endpoint-reconciler-type=none",
			"--tls-cert-file=tls{}/apiserver.crt", "--tls-private-key-file=tls{}/apiserver.key", "--client-ca-file=tls{}/ca.crt",
			"--service-account-key-file=sa.key", "--service-account-signing-key-file=sa.key",
			"--service-account-issuer=https://kubernetes.default.svc.cluster.local", "--service-cluster-ip-range=10.96.0.0/16",
			"--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction",
		})...))
	}
	c.awaitAPIs(count)
}

// startManagers starts a kube-controller-manager and a kube-scheduler beside each kube-apiserver.
func (c *cluster) startManagers() {
	for m := range c.apis {
		shared := []string{"--kubeconfig=admin/kubeconfig", "--master=https://" + apiAddress(c.first+m), "--secure-port=0"}
		c.others = append(c.others, spawn(peer("kube-scheduler"), shared...))
		c.others = append(c.others, spawn(peer("kube-controller-manager"), append(shared, "--use-service-account-credentials")...))
	}
}

// spawnNodes starts one process of simulated nodes, which is not one of the cluster's servers.
func (c *cluster) spawnNodes(count int) *process {
	arguments := []string{"agent", "--simulated", "--ca=tls0/ca.crt", "--tls-dir=nodes"}
	for m := range c.apis {
		arguments = append(arguments, "--api="+apiAddress(c.first+m))
	}
	return spawn(trireme, append(arguments, numbered(count, "--node=n%d")...)...)
}

// leadership waits until every member serves reads and one of them leads. The leader is an index of members.
func (c *cluster) leadership() (leader int, term uint64) {
	await("a leader", func() error {
		leader = -1
		for m := range c.members {
			member := dialStore(storeAddress(c.first + m))
			defer member.close()
			status, err := member.status()
			if err = errors.Join(err, errorOf(member.revision())); err != nil {
				return err
			}
			if status.Leader == status.Header.MemberId {
				leader = m
				term = status.RaftTerm
			}
		}
		if leader < 0 {
			return errors.New("no member leads")
		}
		return nil
	})
	return leader, term
}

func (c *cluster) leader() int {
	leader, _ := c.leadership()
	return leader
}

// sum adds up a figure of all servers.
func (c *cluster) sum(figure func(*process) float64) (total float64) {
	for _, p := range c.processes() {
		total += figure(p)
	}
	return total
}
