import { execFile } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

/** The node_modules that has the third-party packages. */
const modules = process.env.EFFECTD_TEST_MODULES;

export const skip = !modules && "needs third-party packages: EFFECTD_TEST_MODULES";

/** Creates a user's project that has the files in programs/, and in which the client and those packages are installed. */
export function createProject() {
  const root = mkdtempSync(join(tmpdir(), "project-"));
  after(() => rmSync(root, { recursive: true }));
  const dir = join(root, "shop");
  const client = fileURLToPath(new URL("..", import.meta.url));
  const nats = createRequire(import.meta.url).resolve("@nats-io/transport-node");
  cpSync(join(client, "test", "programs"), dir, { recursive: true });
  mkdirSync(join(dir, "node_modules"));
  for (const part of ["package.json", "lib"]) cpSync(join(client, part), join(dir, "node_modules", "@effectd", "client", part), { recursive: true });
  symlinkSync(dirname(dirname(nats)), join(dir, "node_modules", "@nats-io"));
  symlinkSync(modules, join(root, "node_modules"));
  const require = createRequire(join(dir, "index.js"));
  return {
    dir,
    require,
    /** Returns the path of a minified bundle, which is outside the reach of the installed client. */
    async bundle(entry, format) {
      const outfile = join(root, `${entry}.${format === "esm" ? "mjs" : "cjs"}`);
      await require("esbuild").build({ entryPoints: [join(dir, entry)], outfile, format, bundle: true, minify: true, platform: "node" });
      return outfile;
    },
    /** Runs Node without the variables of this test's runner. */
    run: (args, node = process.execPath) => promisify(execFile)(node, args, { cwd: dir, env: { PATH: process.env.PATH, ...effectdSettings() }, timeout: 100_000 }),
  };
}

function effectdSettings() {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => name.startsWith("EFFECTD_")));
}
