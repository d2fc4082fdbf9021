// The users, and what each may do.

import { ROWS, ask, known } from "./api.js";
import { h } from "./dom.js";
import { some, visible } from "./format.js";
import { command, empty, finder, heading, pager, table } from "./parts.js";

const grantLine = ({ operation, resource, pattern }) => h("div", {}, `${operation} ${resource} `, h("code", {}, visible(pattern)));

const cells = ({ name, grants, tokens, has_password }) => [
  name === "*" ? "Every user" : visible(name),
  grants.flatMap((grant) => grant.role ?? []).join(", ") || "–",
  grants.filter((grant) => !grant.role).map(grantLine),
  [tokens > 0 && some(tokens, "token"), has_password && "a password"].filter(Boolean).join(", ") || "–",
];

export const users = (query) => ({
  title: "Users",
  every: () => 10000,
  load: () => ask("users"),
  draw(all) {
    const fitting = all.filter(({ name }) => name.toLowerCase().includes((query.contains ?? "").toLowerCase()));
    const rows = fitting.slice(Number(query.skip) || 0).slice(0, ROWS);
    return [
      heading("Users"),
      !known.session.closed && h("p.bad", {}, "Authentication is off, so everybody may do everything."),
      all.length > 0 && finder("user", query),
      rows.length ? table("Users", ["User:name", "Role:short", "Grants:name", "Logs in with:extra"], rows.map(cells))
        : empty(all.length ? "No user has this in its name" : "No user yet", command("dlog user create NAME --read TOPIC")),
      pager(query, { rows, total: fitting.length }, {}),
    ];
  },
});
