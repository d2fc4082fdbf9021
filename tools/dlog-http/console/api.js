// Sends requests to the node that served this page. All addresses are relative, so the console also
// works under a path of a proxy.

export class Problem extends Error {
  constructor({ detail, message, next, status, code }) {
    super(detail ?? message);
    Object.assign(this, { next, status, code });
  }
}

export const segment = encodeURIComponent;

// A path with those parameters that have a value. A list repeats its parameter.
export function address(path, parameters = {}) {
  const pairs = Object.entries(parameters).flatMap(([name, values]) => [values].flat().map((value) => [name, value]));
  const query = String(new URLSearchParams(pairs.filter(([, value]) => value)));
  return query ? `${path}?${query}` : path;
}

// The parameters in the address of this page. Only `where` may be repeated.
export function pageQuery() {
  const all = new URLSearchParams(location.hash.split("?")[1]);
  return { ...Object.fromEntries(all), where: all.getAll("where") };
}

export async function request(path, { method = "GET", body, raw, headers = {}, root = "v1/" } = {}) {
  const json = body && { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
  let answer;
  try {
    answer = await fetch(root + path, { method, headers, body: raw, ...json, signal: AbortSignal.timeout(15000) });
  } catch {
    const doubt = method === "GET" ? "" : " What you asked for may or may not have been done.";
    throw new Problem({ detail: `${location.host} does not answer.${doubt}` });
  }
  if (answer.ok) return answer;
  const { status } = answer;
  throw new Problem({ status, ...await answer.json().catch(() => ({ detail: `The answer has status ${status}.` })) });
}

export const ask = async (path, parameters) => (await request(address(path, parameters))).json();
export const post = async (path, body) => (await request(path, { method: "POST", body })).json();

export const ROWS = 200;

// One page of a list, and the length of the whole list.
export async function list(path, parameters) {
  const answer = await request(address(path, { limit: ROWS, ...parameters }));
  const rows = await answer.json();
  return { rows: rows.slice(0, ROWS), total: Number(answer.headers.get("x-total-count")) || rows.length };
}

// What all pages know: who is logged in, and the nodes as last seen.
export const known = { session: null, nodes: [] };

// Asks for the nodes, if the user may see them.
export async function refreshNodes() {
  if (hasRole("viewer")) known.nodes = await ask("nodes");
  return known.nodes;
}

const ROLES = ["viewer", "operator", "admin"];
export const hasRole = (role) => ROLES.indexOf(known.session?.role) >= ROLES.indexOf(role);

const fits = (name) => (pattern) => (pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern);

// Whether the user has the right "group", "group_alter" or "group_delete". It has all for its own groups.
export function mayInGroup(right, name) {
  const { user } = known.session;
  return [...known.session[right], ...(user ? [user, `${user}.*`] : [])].some(fits(name));
}

// Whether the user may "read", "write" or "admin" a topic. It only hides what the nodes refuse.
export function may(right, topic) {
  return known.session[right].some(fits(topic)) || known.session.admin.some(fits(topic));
}
