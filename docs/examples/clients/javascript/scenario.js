// The official JavaScript client: create, patch every way, apply with a conflict, watch, paginate, delete with each propagation.

import assert from 'node:assert/strict';
import { setTimeout } from 'node:timers/promises';
import { CoreV1Api, KubeConfig, KubernetesObjectApi, PatchStrategy, Watch, setHeaderOptions } from '@kubernetes/client-node';

const config = new KubeConfig();
config.loadFromDefault();
const core = config.makeApiClient(CoreV1Api);
const namespace = (await core.createNamespace({ body: { metadata: { generateName: 'javascript-' } } })).metadata.name;
const labelSelector = 'app=demo';

function create(name, ownerReferences) {
  const body = { metadata: { name, labels: { app: 'demo' }, ownerReferences }, data: { by: 'create' } };
  return core.createNamespacedConfigMap({ namespace, body });
}

function patch(strategy, body) {
  return core.patchNamespacedConfigMap({ name: 'settings', namespace, body }, setHeaderOptions('Content-Type', strategy));
}

function apply(force) {
  const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings', namespace }, data: { by: 'apply' } };
  return KubernetesObjectApi.makeApiClient(config).patch(object, undefined, undefined, 'demo', force, PatchStrategy.ServerSideApply);
}

// Lists in pages of one.
async function names(_continue) {
  const page = await core.listNamespacedConfigMap({ namespace, labelSelector, limit: 1, _continue });
  assert(page.items.length <= 1);
  const rest = page.metadata._continue ? await names(page.metadata._continue) : [];
  return [...page.items.map((item) => item.metadata.name), ...rest];
}

const { resourceVersion } = (await create('settings')).metadata;
await patch(PatchStrategy.JsonPatch, [{ op: 'replace', path: '/data/by', value: 'json' }]);
await patch(PatchStrategy.MergePatch, { data: { by: 'merge' } });
await patch(PatchStrategy.StrategicMergePatch, { data: { by: 'strategic' } });
await assert.rejects(apply(false), { code: 409 });
await apply(true);

const seen = [];
await new Promise((ended) => {
  const query = { labelSelector, resourceVersion, timeoutSeconds: 2 };
  new Watch(config).watch(`/api/v1/namespaces/${namespace}/configmaps`, query, (_, object) => seen.push(object.data.by), ended);
});
assert.deepEqual(seen, ['json', 'merge', 'strategic', 'apply']);

for (const propagationPolicy of ['Background', 'Foreground', 'Orphan']) {
  const { name, uid } = (await create(propagationPolicy.toLowerCase())).metadata;
  await create(`${name}-child`, [{ apiVersion: 'v1', kind: 'ConfigMap', name, uid }]);
  await core.deleteNamespacedConfigMap({ name, namespace, propagationPolicy });
}
const deadline = Date.now() + 30_000;
while ((await names()).join() !== 'orphan-child,settings') {
  assert(Date.now() < deadline, 'the dependents stay');
  await setTimeout(100);
}

await core.deleteNamespace({ name: namespace });
console.log('the scenario has passed');
