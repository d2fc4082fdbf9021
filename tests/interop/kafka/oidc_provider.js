// An OpenID Connect provider on loopback, whose JWTs last 8 seconds: oidc_provider.js PORT CLIENT SECRET
const [port, client_id, client_secret] = process.argv.slice(2);

import(require.resolve("oidc-provider")).then(({ default: Provider }) => {
  const resourceIndicators = {
    defaultResource: () => "urn:dlog",
    getResourceServerInfo: () => ({ scope: "", audience: "dlog", accessTokenFormat: "jwt" }),
  };
  new Provider(`http://127.0.0.1:${port}`, {
    clients: [{ client_id, client_secret, grant_types: ["client_credentials"], redirect_uris: [], response_types: [] }],
    features: { clientCredentials: { enabled: true }, resourceIndicators },
    ttl: { ClientCredentials: 8 },
  }).listen(Number(port), "127.0.0.1", () => console.log("listening"));
});
