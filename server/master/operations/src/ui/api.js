// Requests to the master that serves this page, and signing in.

// A browser opens six connections to `kubectl proxy`, for all its tabs. This leaves half of them.
const REQUESTS_MAX = 3;
// A request is given up after this silence, so that the next one may reach another master. A master itself waits 10 s for a node.
const SILENCE_MS = 15000;

// `code` is the HTTP status, or 0 without an answer.
export class ApiError extends Error {
  constructor(code, message) { super(message); this.code = code; }
}

// Kept in the tab, and gone with it.
const token = () => sessionStorage.getItem("token");

let running = 0;
const queue = [];

async function inTurn(work) {
  if (running < REQUESTS_MAX) running++;
  else await new Promise((proceed) => queue.push(proceed));
  try {
    return await work();
  } finally {
    if (queue.length) queue.shift()();
    else running--;
  }
}

async function exchange(path, { signal, ...options }) {
  const silence = new AbortController();
  let timer;
  const expectMore = () => {
    clearTimeout(timer);
    timer = setTimeout(() => silence.abort(), SILENCE_MS);
  };
  try {
    expectMore();
    const answer = await fetch(path, { cache: "no-store", ...options, signal: AbortSignal.any([silence.signal, signal].filter(Boolean)) });
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      expectMore();
      text += chunk.value;
    }
    return { answer, text };
  } catch {
    throw new ApiError(0, "The master does not answer.");
  } finally {
    clearTimeout(timer);
  }
}

async function request(path, options, bearer = token()) {
  const headers = bearer ? { ...options.headers, authorization: `Bearer ${bearer}` } : options.headers;
  const { answer, text } = await inTurn(() => exchange(path, { ...options, headers }));
  if (answer.ok) return text;
  if (answer.status === 401 && bearer === token()) signOut(bearer ? "The token has expired or was revoked." : "");
  let message = text.trim().slice(0, 300) || `${answer.status} ${answer.statusText}`;
  try { message = JSON.parse(text).message || message; } catch { /* no Status: the text must do */ }
  throw new ApiError(answer.status, message);
}

export const getText = (path, accept, signal) => request(path, { headers: { accept }, signal });

export const get = async (path, accept = "application/json", signal = undefined) => JSON.parse(await getText(path, accept, signal));

async function post(path, body, bearer = token()) {
  const headers = { "content-type": "application/json" };
  return JSON.parse(await request(path, { method: "POST", headers, body: JSON.stringify(body) }, bearer));
}

// Who the cluster takes the browser for.
export async function whoami(bearer = token()) {
  const review = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview" };
  return (await post("/apis/authentication.k8s.io/v1/selfsubjectreviews", review, bearer)).status.userInfo;
}

export async function isAllowed(resourceAttributes) {
  const review = { apiVersion: "authorization.k8s.io/v1", kind: "SelfSubjectAccessReview", spec: { resourceAttributes } };
  return (await post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review)).status.allowed;
}

// Resources: { group, version, plural }.
export function pathOf({ group, version, plural }, namespace, name) {
  const parts = [...(group ? ["apis", group] : ["api"]), version, ...(namespace ? ["namespaces", namespace] : []), plural, ...(name ? [name] : [])];
  return `/${parts.map(encodeURIComponent).join("/")}`;
}

export const signedIn = () => token() !== null;

export async function signIn(bearer) {
  // A header cannot carry other characters.
  if (!/^[!-~]+$/.test(bearer)) throw new ApiError(0, "This is not a token: it has spaces, or characters outside ASCII.");
  await whoami(bearer);
  sessionStorage.setItem("token", bearer);
}

// Goes to the sign-in page, which shows `reason`, and returns to this place.
export function signOut(reason) {
  sessionStorage.removeItem("token");
  if (reason) sessionStorage.setItem("reason", reason);
  location.replace(`/ui/${location.hash}`);
}
