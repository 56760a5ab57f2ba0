// An OAuth 2 server with one client. Usage: node oauth.mjs PATH-OF-OIDC-PROVIDER HOST:PORT SECRET
const [module, address, secret] = process.argv.slice(2);
const { default: Provider } = await import(module);
const [host, port] = address.split(":");

new Provider(`http://${address}`, {
  clients: [{
    client_id: "billing",
    client_secret: secret,
    grant_types: ["client_credentials"],
    redirect_uris: [],
    response_types: [],
  }],
  scopes: ["payouts"],
  features: {
    clientCredentials: { enabled: true },
    devInteractions: { enabled: false },
    introspection: { enabled: true },
    revocation: { enabled: true },
    // A token that is requested for a resource is a JWT, as a web identity token must be.
    resourceIndicators: { getResourceServerInfo: () => ({ scope: "", audience: "billing", accessTokenFormat: "jwt" }) },
  },
  ttl: { ClientCredentials: 3600 },
}).listen(Number(port), host);
