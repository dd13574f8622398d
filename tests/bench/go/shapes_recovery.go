package main

// The shapes of backups, restores, the history of objects and undo. Their CPU time includes the commands'.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
)

func backupShapes() (all []shape) {
	// Between a Lease and a pod.
	const mediumValueBytes = 700
	small := filledKeys(12_000, mediumValueBytes)
	further := filledKeys(108_000, mediumValueBytes)
	for _, store := range []struct {
		name string
		fill func(*system) (keys int)
	}{
		{"12,000", func(s *system) int { return small(s).count }},
		{"120,000", func(s *system) int { return small(s).count + further(s).count }},
	} {
		saved := once(func(s *system) string {
			store.fill(s)
			file := key("backup", unique())
			check(saveBackup(s, file))
			return file
		})
		all = append(all, shape{name: "save " + store.name + " keys (a key)", run: func(s *system) measurement {
			keys := store.fill(s)
			defer func() { check(os.RemoveAll("backup")) }()
			return s.measure(func() load { return batch(keys, saveBackup(s, "backup")) })
		}}, shape{name: "restore " + store.name + " keys into one data directory (a key)", run: func(s *system) measurement {
			file := saved(s)
			defer func() { check(os.RemoveAll("restored")) }()
			return s.measure(func() load { return batch(store.fill(s), restoreBackup(s, file, "restored")) })
		}})
	}
	return all
}

// command runs one of Trireme's as an administrator, at the leader.
func (s *system) command(arguments ...string) error {
	return errorOf(tryRun(s.binary, append(arguments, "--kubeconfig=admin/kubeconfig", "--server="+apiAddress(s.member(atLeader)))...))
}

func saveBackup(s *system, file string) error {
	if s.isTrireme {
		return s.command("snapshot", "save", file)
	}
	return errorOf(tryRun(peer("etcdctl"), "snapshot", "save", file, "--endpoints=https://"+storeAddress(s.member(atLeader)),
		"--cacert=tls0/ca.crt", "--cert=admin/admin.crt", "--key=admin/admin.key"))
}

func restoreBackup(s *system, file, directory string) error {
	if s.isTrireme {
		return errorOf(tryRun(s.binary, "snapshot", "restore", file, "--data-dir="+directory, "--cluster-id=restored",
			"--member=1=m0,"+peerAddress(0)+","+apiAddress(0), "--secrets-key=tls0/secrets.key"))
	}
	return errorOf(tryRun(peer("etcdutl"), "snapshot", "restore", file, "--data-dir="+directory))
}

// An objectHistory is a namespace whose ConfigMaps have several versions each.
type objectHistory struct {
	namespace        string
	objects, changes int
	// A revision at which all exist in their first version.
	created string
}

func writeHistory(s *system, objects, updates int) objectHistory {
	h := objectHistory{namespace: newNamespace(s), objects: objects, changes: objects * (1 + updates)}
	writeConfigMaps(s, http.MethodPost, h.namespace, objects)
	h.created = s.admin(atLeader).revision(collection(h.namespace, "configmaps"))
	for range updates {
		writeConfigMaps(s, http.MethodPatch, h.namespace, objects)
	}
	return h
}

// growthShapes have no peer. Two clusters differ tenfold in all their data, and an item should cost the same in both.
func growthShapes() []shape {
	wide := once(func(s *system) objectHistory { return writeHistory(s, sized(300)*s.growth, 6) })
	deep := once(func(s *system) objectHistory { return writeHistory(s, 1, sized(170)*s.growth) })
	return []shape{
		readHistory("history of a namespace, 21,000 changes (a change)", wide, ""),
		readHistory("history of an object, 1,700 changes with their versions (a change)", deep, "&objects=true&name="+objectName(0)),
		{name: "history of an object among 3,000", run: func(s *system) measurement {
			h := wide(s)
			return s.measure(func() load {
				return timed(1, func(worker, number int) error {
					return h.readChanges(s.admin(worker), "&name="+objectName(number%h.objects), h.changes/h.objects)
				})
			})
		}},
		{name: "list 3,000 objects of the past (an object)", run: func(s *system) measurement {
			h := wide(s)
			return s.measure(func() load {
				return timed(1, func(worker, _ int) error {
					return h.expectObjects(s.admin(worker), "/trireme/at/"+h.created)
				}).times(h.objects)
			})
		}},
		{name: "undo changes of 700 objects (an object)", run: func(s *system) measurement {
			h := writeHistory(s, sized(70)*s.growth, 1)
			return s.measure(func() load {
				return batch(h.objects, s.command("undo", "namespace/"+h.namespace, "--to="+h.created, "--yes"))
			})
		}},
		{name: "undo the deletion of a namespace of 700 objects (an object)", run: undoDeletion},
	}
}

func readHistory(name string, history func(*system) objectHistory, query string) shape {
	return shape{name: name, run: func(s *system) measurement {
		h := history(s)
		return s.measure(func() load {
			return timed(1, func(worker, _ int) error { return h.readChanges(s.admin(worker), query, h.changes) }).times(h.changes)
		})
	}}
}

// readChanges reads all pages of the history of the ConfigMaps, and expects so many changes of the benchmark's own.
func (h objectHistory) readChanges(c *client, query string, expected int) error {
	path := fmt.Sprint("/trireme/v1/history?resource=configmaps&namespace=", h.namespace, query, "&continue=")
	changes := 0
	for token := ""; ; {
		page, err := c.fetch(http.MethodGet, path+url.QueryEscape(token), "")
		if err != nil {
			return err
		}
		var decoded struct {
			Items    []struct{ Name string }
			Continue string
		}
		if err := json.Unmarshal([]byte(page), &decoded); err != nil {
			return err
		}
		for _, item := range decoded.Items {
			if item.Name != "kube-root-ca.crt" {
				changes++
			}
		}
		if token = decoded.Continue; token == "" {
			return expectCount(changes, expected)
		}
	}
}

// expectObjects lists the ConfigMaps below a prefix of the API.
func (h objectHistory) expectObjects(c *client, prefix string) error {
	all, err := c.fetch(http.MethodGet, prefix+collection(h.namespace, "configmaps"), "")
	return cmp.Or(err, expectCount(strings.Count(all, `"data":{"a":`), h.objects))
}

func undoDeletion(s *system) measurement {
	admin := s.admin(atLeader)
	h := writeHistory(s, sized(70)*s.growth, 0)
	check(admin.send(http.MethodDelete, "/api/v1/namespaces/"+h.namespace, ""))
	await("the namespace to go", func() error {
		return expectCount(strings.Count(admin.read("/api/v1/namespaces"), `"name":"`+h.namespace+`"`), 0)
	})
	m := s.measure(func() load { return batch(h.objects, s.command("undo", "namespace/"+h.namespace, "--yes")) })
	m.load = m.failedBy(h.expectObjects(admin, ""))
	return m
}
