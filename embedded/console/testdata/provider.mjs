// An OpenID provider with one client, whose login page accepts any name.
// Usage: node provider.mjs PATH-OF-OIDC-PROVIDER HOST:PORT REDIRECT-URI
const [module, address, callback] = process.argv.slice(2);
const { default: Provider } = await import(module);
const [host, port] = address.split(":");

const provider = new Provider(`http://${address}`, {
  clients: [{ client_id: "console", client_secret: "client+secret:with/specials", redirect_uris: [callback] }],
  claims: { email: ["email", "email_verified"] },
  findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, email: `${id}@example.org`, email_verified: true }) }),
});
// The login page would otherwise load a font from the internet.
provider.use(async (ctx, next) => {
  await next();
  ctx.set("Content-Security-Policy", "default-src 'self' 'unsafe-inline'");
});
provider.listen(Number(port), host, () => console.log("listening"));
