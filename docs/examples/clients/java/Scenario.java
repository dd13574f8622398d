import io.kubernetes.client.custom.V1Patch;
import io.kubernetes.client.openapi.ApiException;
import io.kubernetes.client.openapi.models.*;
import io.kubernetes.client.util.Config;
import io.kubernetes.client.util.generic.GenericKubernetesApi;
import io.kubernetes.client.util.generic.options.*;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;

/** The official Java client: create, patch every way, apply with a conflict, watch, paginate, delete with each propagation. */
public class Scenario {
  static GenericKubernetesApi<V1ConfigMap, V1ConfigMapList> maps;
  static String namespace;

  public static void main(String[] args) throws Exception {
    var client = Config.defaultClient();
    var namespaces = new GenericKubernetesApi<>(V1Namespace.class, V1NamespaceList.class, "", "v1", "namespaces", client);
    var wanted = new V1Namespace().metadata(new V1ObjectMeta().generateName("java-"));
    namespace = namespaces.create(wanted).throwsApiException().getObject().getMetadata().getName();
    maps = new GenericKubernetesApi<>(V1ConfigMap.class, V1ConfigMapList.class, "", "v1", "configmaps", client);
    patchAndWatch();
    deleteOwners();
    namespaces.delete(namespace).throwsApiException();
    System.out.println("the scenario has passed");
    System.exit(0);
  }

  static void patchAndWatch() throws Exception {
    var since = selection();
    since.setResourceVersion(create(new V1ObjectMeta().name("settings")).getResourceVersion());
    expect(200, patch(V1Patch.PATCH_FORMAT_JSON_PATCH, "[{'op': 'replace', 'path': '/data/by', 'value': 'json'}]", null));
    expect(200, patch(V1Patch.PATCH_FORMAT_JSON_MERGE_PATCH, "{'data': {'by': 'merge'}}", null));
    expect(200, patch(V1Patch.PATCH_FORMAT_STRATEGIC_MERGE_PATCH, "{'data': {'by': 'strategic'}}", null));
    var applied = "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {by: apply}}";
    expect(409, patch(V1Patch.PATCH_FORMAT_APPLY_YAML, applied, false));
    expect(200, patch(V1Patch.PATCH_FORMAT_APPLY_YAML, applied, true));
    try (var events = maps.watch(namespace, since)) {
      for (var by : List.of("json", "merge", "strategic", "apply")) {
        expect(by, events.next().object.getData().get("by"));
      }
    }
  }

  static void deleteOwners() throws Exception {
    for (var policy : List.of("Background", "Foreground", "Orphan")) {
      var owner = create(new V1ObjectMeta().name(policy.toLowerCase()));
      var reference = new V1OwnerReference().apiVersion("v1").kind("ConfigMap").name(owner.getName()).uid(owner.getUid());
      create(new V1ObjectMeta().name(owner.getName() + "-child").addOwnerReferencesItem(reference));
      var options = new DeleteOptions();
      options.setPropagationPolicy(policy);
      maps.delete(namespace, owner.getName(), options).throwsApiException();
    }
    var left = List.of("orphan-child", "settings");
    for (var deadline = Instant.now().plusSeconds(30); !names().equals(left) && Instant.now().isBefore(deadline); ) {
      Thread.sleep(100);
    }
    expect(left, names());
  }

  static V1ObjectMeta create(V1ObjectMeta metadata) throws ApiException {
    var map = new V1ConfigMap().metadata(metadata.namespace(namespace).putLabelsItem("app", "demo")).putDataItem("by", "create");
    return maps.create(map).throwsApiException().getObject().getMetadata();
  }

  static int patch(String format, String body, Boolean force) {
    var options = new PatchOptions();
    options.setFieldManager(force == null ? "patcher" : "applier");
    options.setForce(force);
    return maps.patch(namespace, "settings", format, new V1Patch(body.replace('\'', '"')), options).getHttpStatusCode();
  }

  /** Lists in pages of one. */
  static List<String> names() throws ApiException {
    var names = new ArrayList<String>();
    var options = selection();
    options.setLimit(1);
    do {
      var page = maps.list(namespace, options).throwsApiException().getObject();
      expect(true, page.getItems().size() <= 1);
      page.getItems().forEach(item -> names.add(item.getMetadata().getName()));
      options.setContinue(page.getMetadata().getContinue());
    } while (options.getContinue() != null);
    return names;
  }

  static ListOptions selection() {
    var options = new ListOptions();
    options.setLabelSelector("app=demo");
    return options;
  }

  static void expect(Object expected, Object found) {
    if (!expected.equals(found)) {
      throw new AssertionError(found + ", not " + expected);
    }
  }
}
