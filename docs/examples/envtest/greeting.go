// Package greeting is a small operator: it keeps a ConfigMap with the text of each Greeting.
package greeting

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// New returns an empty Greeting. It is unstructured, so that the example needs no generated code.
func New() *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{"apiVersion": "example.com/v1", "kind": "Greeting"}}
}

// Setup adds the controller to a manager.
func Setup(manager ctrl.Manager) error {
	api := manager.GetClient()
	keep := func(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
		greeting := New()
		if err := api.Get(ctx, request.NamespacedName, greeting); err != nil {
			return ctrl.Result{}, client.IgnoreNotFound(err)
		}
		text, _, _ := unstructured.NestedString(greeting.Object, "spec", "text")
		config := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: request.Namespace, Name: request.Name}}
		_, err := ctrl.CreateOrUpdate(ctx, api, config, func() error {
			config.Data = map[string]string{"text": text}
			return ctrl.SetControllerReference(greeting, config, manager.GetScheme())
		})
		return ctrl.Result{}, err
	}
	return ctrl.NewControllerManagedBy(manager).For(New()).Owns(&corev1.ConfigMap{}).Complete(reconcile.Func(keep))
}
