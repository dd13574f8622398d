// The masking of Secrets. It hides the fields that `is_confidential` in api/kinds/src/core/secret.rs names.

const confidentialMaps = (secret) => [secret.data ?? {}, secret.metadata.annotations ?? {}];

// A copy without values. It tells which of them differ from those of `previous`.
export function withoutValues(secret, previous = secret) {
  const copy = structuredClone(secret);
  const earlier = confidentialMaps(previous);
  confidentialMaps(copy).forEach((map, i) => {
    for (const [key, value] of Object.entries(map)) map[key] = value === (earlier[i][key] ?? value) ? "(hidden)" : "(hidden and changed)";
  });
  return copy;
}
