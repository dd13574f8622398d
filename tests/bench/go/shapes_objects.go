package main

// The shapes of Kubernetes' API, for an administrator and for a tenant.

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	library "trireme/client"
	v1 "trireme/client/triremev1"
)

const (
	protobufType = "application/vnd.kubernetes.protobuf"
	applyType    = "application/apply-patch+yaml"
	widgets      = "/apis/example.com/v1/namespaces/default/widgets"
	// As many as a few controllers have in flight.
	objectClients = 32
	// All that one operator might write together.
	objectsPerTransaction = 10

	widgetDefinition = `{"metadata":{"name":"widgets.example.com"},"spec":{"group":"example.com","scope":"Namespaced",
		"names":{"plural":"widgets","kind":"Widget"},"versions":[{"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":
		{"type":"object","properties":{"spec":{"type":"object","x-kubernetes-validations":[{"rule":"self.min <= self.max"},
		{"rule":"self.parts.all(p, p.port > 0 && p.name.matches('^[a-z0-9-]+$'))"},{"rule":"self.owner == oldSelf.owner"}],
		"properties":{"min":{"type":"integer"},"max":{"type":"integer"},"owner":{"type":"string","maxLength":64},"parts":{"type":"array",
		"maxItems":500,"x-kubernetes-list-type":"map","x-kubernetes-list-map-keys":["name"],"items":{"type":"object","required":["name"],
		"properties":{"name":{"type":"string","maxLength":64},"port":{"type":"integer"},"mode":{"type":"string","default":"on"}}}}}}}}}}]}}`
)

func objectName(number int) string { return key("o", number) }

func collection(namespace, resource string) string {
	return "/api/v1/namespaces/" + namespace + "/" + resource
}

func widget(name string, number, parts int) string {
	list := strings.Join(numbered(parts, `{"name":"part-%d","port":1%[1]d}`), ",")
	return fmt.Sprintf(`{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":%q},
		"spec":{"min":0,"max":%d,"owner":"o","parts":[%s]}}`, name, number, list)
}

// dataObject is a ConfigMap or a Secret with a new value of this size, which is also valid base64.
func dataObject(kind, name string, size int) string {
	return fmt.Sprintf(`{"apiVersion":"v1","kind":%q,"metadata":{"name":%q},"data":{"a":"%x"}}`, kind, name, randomValue(size/2))
}

func labelPatch() string { return fmt.Sprintf(`{"metadata":{"labels":{"turn":"turn%08d"}}}`, unique()) }

// newNamespace returns when every server admits pods there.
func newNamespace(s *system) string {
	name := key("n", unique())
	s.admin(atLeader).create("/api/v1/namespaces", `{"metadata":{"name":%q}}`, name)
	if !s.isTrireme {
		// No controller does it.
		s.admin(atLeader).create(collection(name, "serviceaccounts"), `{"metadata":{"name":"default"}}`)
	}
	awaitPodAdmission(s.admins, name)
	return name
}

func awaitPodAdmission(clients []*client, namespace string) {
	for _, c := range clients {
		await("the admission of a pod", func() error {
			return c.send(http.MethodPost, collection(namespace, "pods?dryRun=All"), pod("trial", "", 0))
		})
	}
}

// A podSet is the pods of a namespace, which have the numbers below count, and the user who works on them.
type podSet struct {
	namespace string
	count     int
	user      func(worker int) *client
}

func (p podSet) path() string             { return collection(p.namespace, "pods") }
func (p podSet) pathOf(number int) string { return p.path() + "/" + objectName(number%p.count) }

func (p podSet) create(worker, number int) error {
	return p.user(worker).send(http.MethodPost, p.path(), pod(objectName(number), "", number))
}

// filled has a pod for each client at least.
func (p podSet) filled(count int) podSet {
	p.count = max(sized(count), objectClients)
	prepared(counted(objectClients, p.count, p.create))
	return p
}

func noPods(s *system) podSet { return podSet{namespace: newNamespace(s), user: s.admin} }

// A podTask is a task on a set of pods.
type podTask func(p podSet, worker, number int) error

func onPods(pods func(*system) podSet, operation podTask) func(*system) task {
	return func(s *system) task {
		p := pods(s)
		return func(worker, number int) error { return operation(p, worker, number) }
	}
}

func getPod(accept string) podTask {
	return func(p podSet, worker, number int) error {
		return p.user(worker).as("", accept).send(http.MethodGet, p.pathOf(number), "")
	}
}

func listPods(query, accept string) podTask {
	return func(p podSet, worker, _ int) error {
		return p.user(worker).as("", accept).send(http.MethodGet, p.path()+query, "")
	}
}

func patchOwnPod(contentType string) podTask {
	return func(p podSet, worker, _ int) error {
		return p.user(worker).as(contentType, "").send(http.MethodPatch, p.pathOf(worker), labelPatch())
	}
}

func (p podSet) apply(worker, version int) error {
	path := p.pathOf(worker) + "?fieldManager=bench&force=true"
	return p.user(worker).as(applyType, "").send(http.MethodPatch, path, pod(objectName(worker), "", version))
}

func (p podSet) listInPages(worker, _ int) error {
	for token := ""; ; {
		page, err := p.user(worker).fetch(http.MethodGet, fmt.Sprint(p.path(), "?limit=", pageSize, "&continue=", url.QueryEscape(token)), "")
		if token = stringField(page, "continue"); err != nil || token == "" {
			return err
		}
	}
}

// The rows that create objects are last, because the faster system then has more of them.
func restShapes() []shape {
	pods := once(func(s *system) podSet { return noPods(s).filled(3000) })
	return slices.Concat(podReadShapes(pods), podWriteShapes(pods), grpcShapes(pods), otherKindShapes(), podCreationShapes())
}

func podReadShapes(pods func(*system) podSet) (all []shape) {
	for _, format := range []struct{ name, accept string }{{"JSON", ""}, {"protobuf", protobufType}} {
		all = append(all,
			busy("get a pod, "+format.name, workers, onPods(pods, getPod(format.accept))),
			busy("list 3,000 pods, "+format.name, 1, onPods(pods, listPods("", format.accept))),
			busy("list 1 % by label, "+format.name, 4, onPods(pods, func(p podSet, worker, number int) error {
				return listPods(fmt.Sprint("?labelSelector=app%3Da", number%100), format.accept)(p, worker, number)
			})))
	}
	return append(all,
		busy("get a pod, JSON", 1, onPods(pods, getPod(""))),
		busy("list none by field", 4, onPods(pods, listPods("?fieldSelector=status.phase%3DFailed", ""))),
		busy("list as a table", 1, onPods(pods, listPods("", "application/json;as=Table;v=v1;g=meta.k8s.io"))),
		busy("list as metadata", 1, onPods(pods, listPods("", protobufType+";as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"))),
		busy("list in pages of 500", 1, onPods(pods, podSet.listInPages)))
}

func podWriteShapes(pods func(*system) podSet) []shape {
	return []shape{
		busy("update a pod, JSON", objectClients, updatePods(pods, "")),
		busy("update a pod, protobuf", objectClients, updatePods(pods, protobufType)),
		busy("merge patch of a pod", 1, onPods(pods, patchOwnPod(""))),
		busy("merge patch of a pod", objectClients, onPods(pods, patchOwnPod(""))),
		busy("strategic merge patch of a pod", objectClients, onPods(pods, patchOwnPod("application/strategic-merge-patch+json"))),
		busy("merge patch of the same pod", 16, onPods(pods, func(p podSet, worker, _ int) error {
			return p.user(worker).send(http.MethodPatch, p.pathOf(0), labelPatch())
		})),
		busy("apply a pod", objectClients, onPods(pods, func(p podSet, worker, _ int) error { return p.apply(worker, unique()) })),
		busy("apply a pod unchanged", objectClients, func(s *system) task {
			p := pods(s)
			prepared(counted(objectClients, objectClients, func(_, number int) error { return p.apply(number, number) }))
			return func(worker, _ int) error { return p.apply(worker, worker) }
		}),
		{name: "100 watches of pods (an event)", run: func(s *system) measurement { return watchPods(s, pods(s)) }},
	}
}

// updatePods changes a label in the last response, in place, so that the client needs no decoder.
func updatePods(pods func(*system) podSet, format string) func(*system) task {
	turn := regexp.MustCompile(`turn\d{8}`)
	return func(s *system) task {
		p := pods(s)
		last := make([]string, objectClients)
		for worker := range last {
			last[worker] = p.user(worker).as("", format).read(p.pathOf(worker))
		}
		return func(worker, _ int) error {
			changed := turn.ReplaceAllLiteralString(last[worker], key("turn", unique()))
			stored, err := p.user(worker).as(format, format).fetch(http.MethodPut, p.pathOf(worker), changed)
			if err == nil {
				last[worker] = stored
			}
			return err
		}
	}
}

func watchPods(s *system, p podSet) measurement {
	watches := sized(100)
	events := newEventCounter()
	defer events.close()
	path := p.path() + "?watch=true&resourceVersion=" + p.user(atLeader).revision(p.path())
	for worker := range watches {
		stream := must(p.user(worker).open(events.ctx, http.MethodGet, path, ""))
		go func() {
			defer stream.Close()
			lines := bufio.NewScanner(stream)
			for lines.Scan() && bytes.HasPrefix(lines.Bytes(), []byte(`{"type":"MODIFIED"`)) {
				events.add(1)
			}
			events.fail(fmt.Errorf("a watch ended: %v %s", lines.Err(), lines.Bytes()))
		}()
	}
	patch := patchOwnPod("")
	return s.measure(func() load {
		return events.delivery(counted(4, sized(200), func(worker, number int) error { return patch(p, worker, number) }), watches)
	})
}

func otherKindShapes() []shape {
	defined := once(func(s *system) string {
		s.admin(atLeader).create(definitions, "%s", widgetDefinition)
		for _, admin := range s.admins {
			await("the custom kind", func() error { return admin.send(http.MethodPost, widgets+"?dryRun=All", widget("trial", 0, 1)) })
		}
		return widgets
	})
	all := []shape{
		busy("create a custom object with CEL", objectClients, func(s *system) task {
			path := defined(s)
			return func(worker, number int) error {
				return s.admin(worker).send(http.MethodPost, path, widget(objectName(unique()), number, 10))
			}
		}),
		busy("apply a custom object of 300 parts", 8, func(s *system) task {
			path := defined(s)
			return func(worker, _ int) error {
				name := key("large", worker)
				return s.admin(worker).as(applyType, "").send(http.MethodPatch, path+"/"+name+"?fieldManager=bench", widget(name, unique(), 300))
			}
		}),
	}
	for _, kind := range []string{"ConfigMap", "Secret"} {
		all = append(all, busyUpTo("apply a "+kind+" of 100 kB", 4, 300, func(s *system) task {
			return func(worker, _ int) error {
				path := collection("default", strings.ToLower(kind)+"s/") + objectName(worker) + "?fieldManager=bench"
				return s.admin(worker).as(applyType, "").send(http.MethodPatch, path, dataObject(kind, objectName(worker), 100_000))
			}
		}))
	}
	return all
}

func podCreationShapes() []shape {
	return []shape{
		{name: "delete a pod x32", run: func(s *system) measurement {
			p := noPods(s).filled(500)
			remove := func(worker, number int) error { return p.user(worker).send(http.MethodDelete, p.pathOf(number), "") }
			return s.measure(func() load { return counted(objectClients, p.count, remove) })
		}},
		busy("create a pod, JSON", workers, onPods(noPods, podSet.create)),
		busy("create a pod, protobuf", objectClients, func(s *system) task {
			p := noPods(s)
			// The server encodes the pod. Another name of the same length leaves the message valid.
			const placeholder = "oxxxxxxxx"
			form := must(s.admin(atLeader).as("", protobufType).fetch(http.MethodPost, p.path()+"?dryRun=All", pod(placeholder, "", 0)))
			return func(worker, number int) error {
				body := strings.Replace(form, placeholder, objectName(number), 1)
				return s.admin(worker).as(protobufType, protobufType).send(http.MethodPost, p.path(), body)
			}
		}),
	}
}

// grpcShapes compare trireme.v1 with what a user of kube-apiserver would do in its place.
func grpcShapes(pods func(*system) podSet) []shape {
	libraries := once(func(s *system) []*library.Client { return connectLibraries(s, len(s.stores)) })
	either := func(pods func(*system) podSet, call func(*library.Client, podSet, int) error, rest podTask) func(*system) task {
		return func(s *system) task {
			if !s.isTrireme {
				return onPods(pods, rest)(s)
			}
			clients := libraries(s)
			return onPods(pods, func(p podSet, worker, number int) error { return call(clients[worker%len(clients)], p, number) })(s)
		}
	}
	target := func(p podSet, name string) *v1.ObjectRef { return library.Ref("v1", "pods", p.namespace, name) }
	get := func(c *library.Client, p podSet, number int) error {
		return errorOf(c.GetObject(background, &v1.GetObjectRequest{Target: target(p, objectName(number%p.count))}))
	}
	list := func(c *library.Client, p podSet, _ int) error {
		return errorOf(c.ListObjects(background, &v1.ListObjectsRequest{Target: target(p, ""), Limit: pageSize}))
	}
	create := func(c *library.Client, p podSet, number int) error {
		body := []byte(pod(objectName(number), "", number))
		return errorOf(c.CreateObject(background, &v1.WriteObjectRequest{Target: target(p, ""), Json: body}))
	}
	mirror := func(c *library.Client, p podSet, _ int) error {
		m, err := c.MirrorObjects(background, target(p, ""), library.Selectors{})
		if err != nil {
			return err
		}
		defer m.Close()
		view, err := m.View()
		return cmp.Or(err, expectCount(view.Len(), p.count))
	}
	return []shape{
		busy("get a pod by trireme.v1", objectClients, either(pods, get, getPod(""))),
		busy("list 500 pods by trireme.v1", 1, either(pods, list, listPods(fmt.Sprint("?limit=", pageSize), ""))),
		busy("start a mirror of 3,000 pods, beside list and watch", 1, either(pods, mirror, podSet.listAndWatch)),
		transactionShape(libraries, http.MethodPost, "create", 1),
		transactionShape(libraries, http.MethodPost, "create", 12),
		transactionShape(libraries, http.MethodPatch, "patch", 12),
		transactionShape(libraries, http.MethodDelete, "delete", 12),
		busy("create a pod by trireme.v1", objectClients, either(noPods, create, podSet.create)),
	}
}

// listAndWatch is in JSON, as a mirror is.
func (p podSet) listAndWatch(worker, _ int) error {
	all, err := p.user(worker).fetch(http.MethodGet, p.path(), "")
	if err != nil {
		return err
	}
	ctx, endWatch := context.WithCancel(background)
	defer endWatch()
	return p.user(worker).watch(ctx, p.path()+"?watch=true&resourceVersion="+stringField(all, "resourceVersion"))
}

// configMapWrite is one write of a ConfigMap, both as a request and as a part of a transaction.
func configMapWrite(method, namespace string, number int) (path, body string, write *v1.Write) {
	name := objectName(number)
	target := library.Ref("v1", "configmaps", namespace, name)
	path = collection(namespace, "configmaps")
	body = dataObject("ConfigMap", name, valueBytes)
	switch method {
	case http.MethodPost:
		return path, body, library.Create(target, []byte(body))
	case http.MethodPatch:
		return path + "/" + name, body, library.Patch(target, []byte(body))
	default:
		return path + "/" + name, "", library.Delete(target)
	}
}

func (c *client) writeConfigMap(method, namespace string, number int) error {
	path, body, _ := configMapWrite(method, namespace, number)
	return c.send(method, path, body)
}

// writeConfigMaps prepares those with the numbers below count.
func writeConfigMaps(s *system, method, namespace string, count int) {
	prepared(counted(workers, count, func(worker, number int) error { return s.admin(worker).writeConfigMap(method, namespace, number) }))
}

func transactionShape(libraries func(*system) []*library.Client, method, verb string, clients int) shape {
	name := fmt.Sprintf("%s ten ConfigMaps in a transaction, beside ten calls x%d", verb, clients)
	return shape{name: name, run: func(s *system) measurement {
		namespace := newNamespace(s)
		transactions := unlimited
		if method != http.MethodPost {
			transactions = sized(70)
			writeConfigMaps(s, http.MethodPost, namespace, transactions*objectsPerTransaction)
		}
		operation := func(worker, number int) (err error) {
			for index := range objectsPerTransaction {
				err = errors.Join(err, s.admin(worker).writeConfigMap(method, namespace, number*objectsPerTransaction+index))
			}
			return err
		}
		if s.isTrireme {
			connected := libraries(s)
			operation = func(worker, number int) error {
				request := &v1.TransactRequest{}
				for index := range objectsPerTransaction {
					_, _, write := configMapWrite(method, namespace, number*objectsPerTransaction+index)
					request.Writes = append(request.Writes, write)
				}
				return transact(connected[worker%len(connected)], request)
			}
		}
		return s.measure(func() load { return closedLoop(clients, transactions, shapeDuration(), operation) })
	}}
}

// newTenant is a ServiceAccount with the role edit, in a namespace with a quota.
func newTenant(s *system) podSet {
	const hard = `{"pods":"1M","requests.cpu":"1M","requests.memory":"1Pi"}`
	admin := s.admin(atLeader)
	namespace := newNamespace(s)
	quotas := collection(namespace, "resourcequotas")
	admin.create(quotas, `{"metadata":{"name":"tenant"},"spec":{"hard":%s}}`, hard)
	roles := []string{"edit"}
	if !s.isTrireme {
		// No controller counts the quota, or aggregates the role.
		status := `{"status":{"hard":` + hard + `,"used":{"pods":"0","requests.cpu":"0","requests.memory":"0"}}}`
		check(admin.send(http.MethodPatch, quotas+"/tenant/status", status))
		roles = []string{"system:aggregate-to-edit", "system:aggregate-to-view"}
	}
	await("the quota's status", func() error {
		if !strings.Contains(admin.read(quotas+"/tenant"), `"used":{`) {
			return errors.New("it has no usage")
		}
		return nil
	})

	token := admin.addEditor(namespace, roles...)
	var clients []*client
	for n := range s.admins {
		clients = append(clients, tokenClient(apiAddress(s.first+n%s.apis), token))
	}
	awaitPodAdmission(clients, namespace)
	return podSet{namespace: namespace, user: func(worker int) *client { return clients[s.connection(worker)] }}
}

func tenantShapes() []shape {
	const clients = 20
	pods := once(func(s *system) podSet { return newTenant(s).filled(700) })
	return []shape{
		busy("get a pod", clients, onPods(pods, getPod(""))),
		busy("list 700 pods", 3, onPods(pods, listPods("", ""))),
		busy("merge patch of a pod", clients, onPods(pods, patchOwnPod(""))),
		busy("create a pod", 1, onPods(newTenant, podSet.create)),
		busy("create a pod", clients, onPods(newTenant, podSet.create)),
	}
}
