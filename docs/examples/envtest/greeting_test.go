package greeting

import (
	"context"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	poll := func(context.Context) (bool, error) { return holds(), nil }
	if wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, 30*time.Second, true, poll) != nil {
		t.Fatalf("timed out waiting until %s", what)
	}
}

// start runs the API and the operator until the test ends.
func start(t *testing.T) client.Client {
	// The only line that is about Trireme: it turns on garbage collection and namespace deletion.
	t.Setenv("TRIREME_ENVTEST", "gc")
	environment := &envtest.Environment{CRDDirectoryPaths: []string{"crds"}}
	config, err := environment.Start()
	check(t, err)
	t.Cleanup(func() { check(t, environment.Stop()) })

	manager, err := ctrl.NewManager(config, ctrl.Options{Metrics: metrics.Options{BindAddress: "0"}})
	check(t, err)
	check(t, Setup(manager))
	stopped := make(chan error)
	go func() { stopped <- manager.Start(t.Context()) }()
	t.Cleanup(func() { check(t, <-stopped) })

	api, err := client.New(config, client.Options{})
	check(t, err)
	return api
}

func TestConfigMapComesAndGoesWithItsGreeting(t *testing.T) {
	api, ctx := start(t), t.Context()
	isGone := func(object client.Object) bool {
		return errors.IsNotFound(api.Get(ctx, client.ObjectKeyFromObject(object), object))
	}
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "test"}}
	check(t, api.Create(ctx, namespace))

	greeting, config := New(), &corev1.ConfigMap{}
	greeting.SetNamespace(namespace.Name)
	greeting.SetName("first")
	greeting.Object["spec"] = map[string]any{}
	check(t, api.Create(ctx, greeting))
	eventually(t, "the ConfigMap has the default text", func() bool {
		return api.Get(ctx, client.ObjectKeyFromObject(greeting), config) == nil && config.Data["text"] == "hello"
	})

	check(t, api.Delete(ctx, greeting))
	eventually(t, "the ConfigMap is collected", func() bool { return isGone(config) })
	check(t, api.Delete(ctx, namespace))
	eventually(t, "the namespace is gone", func() bool { return isGone(namespace) })
}
