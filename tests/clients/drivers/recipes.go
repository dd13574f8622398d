package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	client "git.invalid/trireme.git/api/client/go"
	pb "git.invalid/trireme.git/api/client/go/triremev1"
)

// The driver's own error.
var errEmpty = errors.New("empty")

type configMap struct{ Data struct{ V string } }

func ref(name string) *pb.ObjectRef { return client.Ref("v1", "configmaps", "default", name) }

func entryValue(entry *pb.Entry) string {
	if entry == nil {
		return "-"
	}
	return string(entry.Value)
}

func objectValue(object *pb.Object) string {
	var decoded configMap
	_ = json.Unmarshal(object.GetJson(), &decoded)
	return cmp.Or(decoded.Data.V, "-")
}

// items splits `kind:name:value,...`. Missing parts are empty.
func items(list string) (parts [][]string) {
	for _, item := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
		parts = append(parts, strings.Split(item+"::", ":"))
	}
	return parts
}

func newWrite(kind, name, value string) *pb.Write {
	body := fmt.Appendf(nil, `{"metadata": {"name": %q}, "data": {"v": %q}}`, name, value)
	return map[string]*pb.Write{
		"put":    client.PutKey(name, []byte(value)),
		"del":    client.DeleteKey(name),
		"create": client.Create(ref(""), body),
		"update": client.Update(ref(name), body),
		"patch":  client.Patch(ref(name), body),
		"delete": client.Delete(ref(name)),
	}[kind]
}

func (d *driver) newCondition(kind, name, value string) pb.Condition {
	if kind == "guard" {
		return d.lock.Guard()
	}
	return map[string]pb.Condition{
		"value":   client.KeyValue(name, []byte(value)),
		"absent":  client.ObjectAbsent(ref(name)),
		"version": client.ObjectVersion(ref(name), value),
		"uid":     client.ObjectUID(ref(name), value),
	}[kind]
}

// runRecipe runs the commands for transactions, mirrors and leading.
func (d *driver) runRecipe(ctx context.Context, command, name, argument string) (any, error) {
	switch command {
	case "transact", "dry-run":
		return d.transact(ctx, name, argument, command == "dry-run")
	case "mirror":
		mirror, err := d.client.Mirror(ctx, name)
		if err == nil {
			follow(d, mirror, entryValue)
		}
		return "ok", err
	case "mirror-objects":
		mirror, err := d.client.MirrorObjects(ctx, ref(""), client.Selectors{Label: name})
		if err == nil {
			follow(d, mirror, objectValue)
		}
		return "ok", err
	case "view":
		revision, _ := strconv.ParseUint(name, 10, 64)
		return d.view(ctx, revision)
	case "changes":
		return d.changes()
	case "transfer", "guarded-transfer", "disturbed-transfer":
		return d.transfer(ctx, command, name, argument)
	case "lead":
		d.lead(name, argument)
		return "ok", nil
	case "next-report":
		select {
		case report := <-d.reports:
			return report, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	case "stop-leading":
		d.stopLead()
		return "ok", nil
	case "lead-once":
		return d.leadOnce(ctx, name, argument)
	case "put-ttl":
		return d.client.PutWithTTL(client.WithRequestID(ctx, argument), name, nil, 2*time.Second)
	case "level":
		level, err := d.client.ListLevel(ctx, name, "/")
		var keys, prefixes []string
		for _, entry := range level.GetEntries() {
			keys = append(keys, string(entry.Key))
		}
		for _, prefix := range level.GetPrefixes() {
			prefixes = append(prefixes, string(prefix))
		}
		return strings.Join(keys, ",") + " " + strings.Join(prefixes, ","), err
	}
	return nil, fmt.Errorf("no such command: %s", command)
}

func (d *driver) transact(ctx context.Context, conditions, writes string, isDryRun bool) (any, error) {
	request := &pb.TransactRequest{DryRun: isDryRun}
	for _, item := range items(conditions) {
		d.newCondition(item[0], item[1], item[2]).AddTo(request)
	}
	for _, item := range items(writes) {
		request.Writes = append(request.Writes, newWrite(item[0], item[1], item[2]))
	}
	response, err := d.client.Transact(ctx, request)
	if !response.GetSucceeded() {
		return false, err
	}
	var values []string
	for _, result := range response.Results {
		values = append(values, objectValue(result))
	}
	return fmt.Sprintf("%d %s", response.Revision, strings.Join(values, ",")), nil
}

func follow[T any](d *driver, mirror *client.Mirror[T], value func(*T) string) {
	d.view = func(ctx context.Context, revision uint64) (string, error) {
		view, err := mirror.WaitFor(ctx, revision)
		var pairs []string
		for key, item := range view.All() {
			pairs = append(pairs, key+"="+value(item))
		}
		return fmt.Sprintf("%d %s", view.Revision, strings.Join(pairs, ",")), err
	}

	updates, _ := iter.Pull2(mirror.Changes(context.Background()))
	next := func() (string, error) {
		update, err, _ := updates()
		var changes []string
		for _, change := range update.Changes {
			changes = append(changes, change.Key+":"+value(change.Old)+">"+value(change.New))
		}
		return strings.Join(changes, ","), err
	}
	first, err := next()
	d.changes = func() (string, error) {
		d.changes = next
		return first, err
	}
}

// balance also returns the kind of write that changes it.
func balance(tx *client.Tx, account string) (value, kind string, err error) {
	if strings.HasPrefix(account, "/") {
		entry, err := tx.Get(account)
		return string(entry.GetValue()), "put", err
	}
	var object configMap
	if exists, err := tx.GetObject(ref(account), &object); !exists {
		return "", "create", err
	}
	return object.Data.V, "patch", nil
}

func (d *driver) transfer(ctx context.Context, command, source, target string) (int, error) {
	var guards []pb.Condition
	if command == "guarded-transfer" {
		guards = append(guards, d.lock.Guard())
	}
	runs := 0
	add := func(tx *client.Tx, account string, amount int) error {
		value, kind, err := balance(tx, account)
		if err == nil && command == "disturbed-transfer" && runs == 1 && amount < 0 {
			_, err = d.client.Transact(ctx, &pb.TransactRequest{Writes: []*pb.Write{newWrite(kind, account, "10")}})
		}
		had, _ := strconv.Atoi(value)
		if err != nil || had+amount < 0 {
			return cmp.Or(err, errEmpty)
		}
		tx.Write(newWrite(kind, account, strconv.Itoa(had+amount)))
		return nil
	}
	_, err := d.client.Atomically(ctx, func(tx *client.Tx) error {
		runs++
		if err := add(tx, source, -1); err != nil {
			return err
		}
		return add(tx, target, 1)
	}, guards...)
	return runs, err
}

func (d *driver) lead(name, value string) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	d.reports = make(chan string, 100)
	d.stopLead = func() {
		cancel()
		<-ended
	}
	go func() {
		ended <- d.client.Lead(ctx, name, []byte(value), 5*time.Second, func(ctx context.Context, lock *client.Lock) error {
			d.reports <- fmt.Sprint("leads ", lock.Token())
			<-ctx.Done()
			d.reports <- "cancelled"
			return ctx.Err()
		})
	}()
}

func (d *driver) leadOnce(ctx context.Context, name, value string) (int, error) {
	runs := 0
	err := d.client.Lead(ctx, name, []byte(value), 5*time.Second, func(ctx context.Context, lock *client.Lock) error {
		if runs++; value == "depose" && runs == 1 {
			return cmp.Or(d.client.Delete(ctx, string(lock.Guard().Keys.Start)), errEmpty)
		}
		if value == "fail" {
			return errEmpty
		}
		return nil
	})
	return runs, err
}
