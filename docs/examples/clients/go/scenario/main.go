// Creates, patches every way, applies with a conflict, paginates, and deletes with each propagation policy, while an informer
// follows.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	apply "k8s.io/client-go/applyconfigurations/core/v1"
	informers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
)

func main() {
	config := must(clientcmd.NewNonInteractiveDeferredLoadingClientConfig(
		clientcmd.NewDefaultClientConfigLoadingRules(), nil).ClientConfig())
	client := kubernetes.NewForConfigOrDie(config)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	namespace := must(client.CoreV1().Namespaces().Create(ctx,
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "go-"}}, metav1.CreateOptions{})).Name
	defer client.CoreV1().Namespaces().Delete(ctx, namespace, metav1.DeleteOptions{})
	maps := client.CoreV1().ConfigMaps(namespace)

	informer := informers.NewConfigMapInformer(client, namespace, 0, nil)
	go informer.RunWithContext(ctx)
	// Waits until the informer's copy, which is nil if there is none, meets a condition.
	await := func(name string, holds func(*corev1.ConfigMap) bool) {
		err := wait.PollUntilContextCancel(ctx, 10*time.Millisecond, true, func(context.Context) (bool, error) {
			item, _, err := informer.GetStore().GetByKey(namespace + "/" + name)
			cached, _ := item.(*corev1.ConfigMap)
			return holds(cached), err
		})
		expect(err == nil, "the informer follows "+name)
	}
	create := func(name string, owners ...metav1.OwnerReference) *corev1.ConfigMap {
		meta := metav1.ObjectMeta{Name: name, Labels: map[string]string{"example": "go"}, OwnerReferences: owners}
		created := must(maps.Create(ctx, &corev1.ConfigMap{ObjectMeta: meta}, metav1.CreateOptions{}))
		await(name, func(m *corev1.ConfigMap) bool { return m != nil })
		return created
	}

	create("patched")
	must(maps.Patch(ctx, "patched", types.MergePatchType, []byte(`{"data":{"a":"1"}}`), metav1.PatchOptions{}))
	must(maps.Patch(ctx, "patched", types.StrategicMergePatchType, []byte(`{"data":{"b":"2"}}`), metav1.PatchOptions{}))
	must(maps.Patch(ctx, "patched", types.JSONPatchType, []byte(`[{"op":"add","path":"/data/c","value":"3"}]`), metav1.PatchOptions{}))
	wanted := apply.ConfigMap("patched", namespace).WithData(map[string]string{"a": "4"})
	_, err := maps.Apply(ctx, wanted, metav1.ApplyOptions{FieldManager: "other"})
	expect(errors.IsConflict(err), "another manager's field is a conflict")
	must(maps.Apply(ctx, wanted, metav1.ApplyOptions{FieldManager: "other", Force: true}))
	await("patched", func(m *corev1.ConfigMap) bool { return fmt.Sprint(m.Data) == "map[a:4 b:2 c:3]" })

	for _, policy := range []metav1.DeletionPropagation{"Background", "Foreground", "Orphan"} {
		create("dependent", *metav1.NewControllerRef(create("owner"), corev1.SchemeGroupVersion.WithKind("ConfigMap")))
		expect(maps.Delete(ctx, "owner", metav1.DeleteOptions{PropagationPolicy: &policy}) == nil, "the owner is deleted")
		await("owner", func(m *corev1.ConfigMap) bool { return m == nil })
		await("dependent", func(m *corev1.ConfigMap) bool { return (m != nil) == (policy == "Orphan") })
	}

	first := must(maps.List(ctx, metav1.ListOptions{LabelSelector: "example", Limit: 1}))
	rest := must(maps.List(ctx, metav1.ListOptions{LabelSelector: "example", Continue: first.Continue}))
	expect(first.Items[0].Name == "dependent" && rest.Items[0].Name == "patched", "two pages hold what is left")
	fmt.Println("ok")
}

func expect(holds bool, what string) {
	if !holds {
		log.Fatal("not so: ", what)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
