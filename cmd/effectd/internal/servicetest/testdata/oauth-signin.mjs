// An OAuth 2 server for people, with dynamic registration. It rotates refresh tokens, and revokes the
// grant if one is used twice. Usage: node oauth-signin.mjs PATH-OF-OIDC-PROVIDER HOST:PORT SECRET
const [module, address, secret] = process.argv.slice(2);
const { default: Provider } = await import(module);
const [host, port] = address.split(":");

new Provider(`http://${address}`, {
  clients: [{ client_id: "billing", client_secret: secret, grant_types: [], redirect_uris: [], response_types: [] }],
  features: {
    registration: { enabled: true },
    introspection: { enabled: true },
    resourceIndicators: { getResourceServerInfo: () => ({ scope: "pay", accessTokenFormat: "opaque" }) },
  },
  rotateRefreshToken: true,
}).listen(Number(port), host);
