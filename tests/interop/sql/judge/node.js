// Prints what node-postgres gets from the server at a URL: a line for each type of parameter.
const { Client } = require("pg");

const cases = [
  ["qty = $1", 3],
  ["price = $1", 19.99],
  ["big = $1", 18446744073709551614n],
  ["amount = $1", "7.07"],
  ["item = $1", "tea"],
  ["paid = $1", true],
  ["qty = $1", null],
  ["ts::date = $1", new Date(2025, 2, 30)],
  ["ts > $1", new Date(2025, 3, 3, 8)],
  ["loc > $1", new Date(2025, 3, 3, 8)],
  ["ts between $1 and now()", "2025-04-03"],
  ["ts < timestamptz '2025-03-29' - $1::interval", "12 hours"],
  ["qty = any($1)", [1, 2]],
  ["qty = any($1::int[])", []],
  ["item = any($1)", ["tea", 'a,"b']],
  ["item::bytea = $1", Buffer.from("tea")],
];

async function main() {
  const client = new Client(process.argv[2]);
  await client.connect();
  for (const [condition, value] of cases) {
    const { rows } = await client.query(`select count(*), min(ts), array_agg(id order by id) from t where ${condition}`, [value]);
    console.log("parameter", condition, JSON.stringify(rows));
  }
  await client.end();
}

main();
