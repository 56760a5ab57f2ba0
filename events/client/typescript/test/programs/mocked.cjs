// Usage: node mocked.cjs PACKAGE before|after
// Forbids every request with a mocking package, before or after the client is loaded, and then calls `once`.
const [name, when] = process.argv.slice(2);
if (when === "after") require("@effectd/client");
if (name === "msw") require("msw/node").setupServer().listen({ onUnhandledRequest: "error" });
else (require(name).default ?? require(name)).disableNetConnect();

const { once } = require("@effectd/client");

const isBlocked = () => new Promise((resolve) => require("node:http").get(process.env.EFFECTD_URL, () => resolve(false)).on("error", () => resolve(true)));
void once("refund", [name, when], {}, isBlocked).then(console.log);
