// Logs in and out. The token goes into a cookie that no script can read, and is kept nowhere else.

import { known, request } from "./api.js";
import { h, tell } from "./dom.js";
import { command, field, form, prose } from "./parts.js";

const enter = (token) => request("session", { method: "POST", headers: { authorization: `Bearer ${token}` } });

function begin() {
  known.session = null;
  dispatchEvent(new Event("login"));
}

export const logout = () => request("session", { method: "DELETE" }).then(begin, (error) => tell(error.message));

// Takes the secret out of the link that `dlog console` has printed.
export async function useLink() {
  const secret = /^#secret=(\w+)$/.exec(location.hash)?.[1];
  if (!secret) return;
  history.replaceState(null, "", "#/");
  await enter(secret).catch((error) => tell(error.message));
}

async function submit({ token, file }) {
  const text = token.trim() || await file.slice(0, 65536).text();
  const found = /\bdlog_\w+/.exec(text)?.[0];
  if (!found && text.includes("PRIVATE KEY")) throw new Error("This login is a certificate, which a page can't use. See below.");
  if (!found) throw new Error("There is no token in this. A token begins with dlog_.");
  await enter(found);
  begin();
}

export function login(error, hasEnded) {
  const ways = () => [
    h("p.quiet", {}, hasEnded ? "Your login has ended." : "This cluster shows itself only to its users."),
    form([
      field("Paste a token", "token", { type: "password", placeholder: "dlog_…", autofocus: true }),
      field("Or choose a login file", "file", { type: "file", onchange: ({ target }) => target.form.requestSubmit() }),
    ], h("button.main", {}, "Log in"), submit),
    h("h2", {}, "You only have admin.login?"),
    h("p.quiet", {}, "That is a certificate, which a page can't use. Open the console with it on your own machine:"),
    command("dlog console --login admin.login"),
    h("p.quiet", {}, "Or make yourself a user:"),
    command("dlog user create anna --role admin"),
  ];
  // Without TLS, no field invites a token that would travel in the clear.
  const content = () => (location.protocol === "https:" ? ways() : h("p.sentence", {}, prose(`${error.message}.`)));
  return { title: "Log in", draw: () => [h("div.card.login", {}, h("h1", {}, "Log in"), content())] };
}
